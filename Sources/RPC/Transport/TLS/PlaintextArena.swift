// The memory into which a reactor decrypts received bytes.
//
// Small chunks get memory of their own until the batch ends, so that the requests of several connections can be
// decrypted first and looked up together. All other chunks share one buffer, which stays in the CPU cache.
import NeedletailTLS

struct PlaintextArena {
  /// The largest chunk that a transport receives.
  static var chunkBytesMax: Int { 64 << 10 }
  private static var smallChunkBytes: Int { 1 << 10 }
  private static var sharedBytes: Int { chunkBytesMax + TLSStream.recordBytes }
  private static var keptBytes: Int { 128 << 10 }

  private var memory = UnsafeMutableRawBufferPointer(start: nil, count: 0)
  private var used = PlaintextArena.sharedBytes

  /// Allocates the memory on first use, so that a reactor without TLS connections needs none.
  mutating func allocate() {
    guard memory.baseAddress == nil else { return }
    memory = .allocate(byteCount: Self.sharedBytes + Self.keptBytes, alignment: 4_096)
  }

  func free() { memory.deallocate() }

  mutating func beginBatch() { used = Self.sharedBytes }

  /// Its contents are valid until the next chunk is decrypted.
  var shared: UnsafeMutableRawBufferPointer { .init(rebasing: memory[..<Self.sharedBytes]) }

  func isShared(_ bytes: UnsafeRawBufferPointer) -> Bool { bytes.baseAddress == UnsafeRawPointer(memory.baseAddress) }

  /// Memory for the plaintext of a chunk of this size; nil if the chunk is large or the arena is full. Call `keep` afterwards.
  func room(forChunkOf count: Int) -> UnsafeMutableRawBufferPointer? {
    guard count <= Self.smallChunkBytes, used + count + TLSStream.recordBytes <= memory.count else { return nil }
    return .init(rebasing: memory[used...])
  }

  mutating func keep(_ count: Int) { used += count }
}
