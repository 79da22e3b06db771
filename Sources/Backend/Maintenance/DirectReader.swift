// Reads from the disk, bypassing the page cache. The scrub would learn nothing from a cached copy.

import CNeedletail
import Glibc

/// Used by one thread.
final class DirectReader {
  /// O_DIRECT requires offsets, lengths and memory to be aligned to the device's blocks.
  static let alignment = 4096
  /// The maximum length of a read.
  static let readMax = 1 << 20

  /// False if the file system rejects O_DIRECT. Reads then go through the page cache.
  let isDirect: Bool
  private let bypassesCache: Bool
  private let store: any PageStore
  private let descriptor: Int32
  private let buffer: UnsafeMutableRawPointer
  /// The range of the file that the buffer holds.
  private var loaded: Range<UInt64> = 0..<0

  /// Without `bypassesCache`, reads use and fill the page cache.
  init(_ store: any PageStore, bypassesCache: Bool = true) throws(DatabaseError) {
    (self.store, self.bypassesCache) = (store, bypassesCache)
    buffer = .allocate(byteCount: Self.readMax + 2 * Self.alignment, alignment: Self.alignment)
    guard let file = store as? FilePageStore else {
      descriptor = -1
      isDirect = false
      return
    }
    // This opens the same file even after a rename.
    let name = "/proc/self/fd/\(file.descriptor)"
    let direct = bypassesCache ? open(name, O_RDONLY | O_CLOEXEC | NT_O_DIRECT) : -1
    isDirect = direct >= 0
    // Without /proc the file cannot be reopened, so the existing descriptor is duplicated.
    descriptor = isDirect ? direct : fcntl(file.descriptor, F_DUPFD_CLOEXEC, 0)
    // All properties are initialized, so `deinit` runs and frees the buffer.
    guard descriptor >= 0 else { throw .io(operation: "open for scrubbing", errno: errno, offset: 0) }
  }

  deinit {
    buffer.deallocate()
    if descriptor >= 0 { close(descriptor) }
  }

  /// Returns `count` bytes, valid until the next call. The range must be inside the store.
  func read(offset: UInt64, count: Int) throws(DatabaseError) -> UnsafeRawBufferPointer {
    precondition(count <= Self.readMax)
    guard descriptor >= 0 else {
      let start = bypassesCache ? store.diskBytes(offset: offset, count: count) : store.base + Int(offset)
      return UnsafeRawBufferPointer(start: start, count: count)
    }
    if offset >= loaded.lowerBound, offset + UInt64(count) <= loaded.upperBound {
      return UnsafeRawBufferPointer(start: buffer + Int(offset - loaded.lowerBound), count: count)
    }
    let mask = UInt64(Self.alignment - 1)
    let start = offset & ~mask
    let length = Int(((offset + UInt64(count) + mask) & ~mask) - start)
    var filled = 0
    loaded = 0..<0
    while filled < Int(offset - start) + count {
      let n = nt_pread(descriptor, buffer + filled, length - filled, Int64(start) + Int64(filled))
      guard n > 0 else {
        throw .io(operation: "read", errno: n == 0 ? EIO : Int32(-n), offset: start + UInt64(filled))
      }
      filled += n
    }
    loaded = start..<(start + UInt64(filled))
    return UnsafeRawBufferPointer(start: buffer + Int(offset - start), count: count)
  }

  /// Discards the buffer, so that the next read goes to the disk.
  func forget() { loaded = 0..<0 }
}
