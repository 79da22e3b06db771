// The bytes of a simulated disk. Every simulated crash copies an image, so images are sparse and their memory is pooled. A copy
// writes only the chunks in which it differs from the image that had the memory before.

import Glibc
import NeedletailBackend
import NeedletailSystem
import Synchronization

/// A writable, zero-filled range of fixed capacity. Used by one thread.
final class DiskImage {
  /// Pooled memory, which successive images reuse.
  private struct Block: @unchecked Sendable {
    var memory: UnsafeMutableRawPointer
    var capacity: Int
    /// Reads at or beyond this offset fault.
    var edge: Int
    /// For each chunk, the number of the last write to it, or 0 if it holds zeros. In all blocks, chunks with the same index
    /// and the same number are equal.
    var versions: [UInt64]
  }

  private static let pool = Guarded<[Block]>([])
  private static let pooledMax = 64
  private static let chunk = 4096
  private static let writes = Atomic<UInt64>(0)

  private var block: Block
  var memory: UnsafeRawPointer { UnsafeRawPointer(block.memory) }
  var capacity: Int { block.capacity }

  /// Reads at or beyond `size` fault.
  convenience init(capacity: Int, size: Int) {
    self.init(uninitialized: capacity, size: size)
    clear(from: 0)
  }

  private init(uninitialized capacity: Int, size: Int) {
    let edge = Self.edge(size, capacity)
    let pooled = Self.pool.withLock { pool -> Block? in
      let i =
        pool.lastIndex { $0.capacity == capacity && $0.edge == edge } ?? pool.lastIndex { $0.capacity == capacity }
      return i.map { pool.remove(at: $0) }
    }
    block = pooled ?? Self.map(capacity)
    // This is the last chance to write to the chunks that become protected.
    clear(from: edge)
    protect(beyond: size)
  }

  private static func map(_ capacity: Int) -> Block {
    let mapped = mmap(
      nil, capacity, PROT_READ | PROT_WRITE, MAP_PRIVATE | MAP_ANONYMOUS | MAP_NORESERVE, -1, 0)
    guard let mapped, mapped != MAP_FAILED else { preconditionFailure("no address space for a simulated disk") }
    return Block(
      memory: mapped, capacity: capacity, edge: capacity, versions: [UInt64](repeating: 0, count: capacity / chunk))
  }

  deinit {
    let block = self.block
    let isKept = Self.pool.withLock { pool in
      guard pool.count < Self.pooledMax else { return false }
      pool.append(block)
      return true
    }
    if !isKept { munmap(block.memory, block.capacity) }
  }

  /// Another image with the first `size` bytes of this one.
  func copy(size: Int, edge: Int) -> DiskImage {
    let image = DiskImage(uninitialized: capacity, size: edge)
    let chunks = Self.edge(size, capacity) / Self.chunk
    for (i, version) in block.versions.prefix(chunks).enumerated() where version != image.block.versions[i] {
      let target = image.block.memory + i * Self.chunk
      if version == 0 { memset(target, 0, Self.chunk) } else { memcpy(target, memory + i * Self.chunk, Self.chunk) }
      image.block.versions[i] = version
    }
    image.clear(from: size)
    return image
  }

  func write(_ bytes: UnsafeRawBufferPointer, at offset: Int) {
    guard let source = bytes.baseAddress, bytes.count > 0 else { return }
    memcpy(block.memory + offset, source, bytes.count)
    touch(offset, bytes.count)
  }

  func fill(_ byte: UInt8, at offset: Int, count: Int) {
    guard count > 0 else { return }
    memset(block.memory + offset, Int32(byte), count)
    touch(offset, count)
  }

  /// Zeroes all bytes from `offset` on.
  func clear(from offset: Int) {
    guard offset < block.edge else { return }
    for i in offset / Self.chunk..<block.edge / Self.chunk where block.versions[i] != 0 {
      let start = max(offset, i * Self.chunk)
      fill(0, at: start, count: (i + 1) * Self.chunk - start)
      if start == i * Self.chunk { block.versions[i] = 0 }
    }
  }

  private func touch(_ offset: Int, _ count: Int) {
    let version = Self.writes.add(1, ordering: .relaxed).newValue
    for i in offset / Self.chunk...(offset + count - 1) / Self.chunk { block.versions[i] = version }
  }

  private static func edge(_ size: Int, _ capacity: Int) -> Int { min(capacity, (size + chunk - 1) / chunk * chunk) }

  /// Makes reads at or beyond `size` fault, and allows reads before it.
  func protect(beyond size: Int) {
    let edge = Self.edge(size, capacity)
    if edge == block.edge { return }
    mprotect(block.memory, edge, PROT_READ | PROT_WRITE)
    if edge < capacity { mprotect(block.memory + edge, capacity - edge, PROT_NONE) }
    block.edge = edge
  }
}
