// Reads a database file into the page cache, so that the first reads after a reboot do not each wait for the disk.
//
// It faults the file in through a mapping of its own. `readahead` would fill the cache with small folios, which the database could
// not map as huge pages, and the database's own mapping would count the whole file as resident memory.
import Glibc

/// Used by one thread.
package final class FileWarmer {
  private static var stepBytes: Int { FileMapping.alignment }
  private static var readBytes: Int { 128 << 10 }
  /// MADV_POPULATE_READ, since Linux 5.14. Unlike a load, it fails without a signal if the file has shrunk.
  private static var populate: Int32 { 22 }

  private let descriptor: Int32
  private let mapping: FileMapping
  private let size: Int
  private let hugePages: Bool
  private var offset = 0

  /// Nil if the file cannot be read, or would occupy more than half of the memory and so evict what is in use.
  package init?(path: String, hugePages: Bool) {
    let descriptor = open(path, O_RDONLY | O_CLOEXEC)
    guard descriptor >= 0 else { return nil }
    let size = Int(lseek(descriptor, 0, SEEK_END))
    let capacity = (size + Self.stepBytes - 1) & -Self.stepBytes
    guard size > 0, size <= MemoryLimit.bytes / 2,
      let mapping = try? FileMapping(descriptor, capacity: UInt64(capacity), writable: false)
    else {
      close(descriptor)
      return nil
    }
    // The kernel's own read-ahead creates ever larger folios, so it must be off where they are unwanted.
    madvise(mapping.address, capacity, hugePages ? MADV_HUGEPAGE : MADV_RANDOM)
    (self.descriptor, self.mapping, self.size, self.hugePages) = (descriptor, mapping, size, hugePages)
  }

  deinit {
    mapping.unmap()
    close(descriptor)
  }

  /// Brings the next part of the file into the cache. False at the end.
  package func step() -> Bool {
    guard offset < size else { return false }
    let (start, count) = (mapping.address + offset, min(Self.stepBytes, size - offset))
    if !isResident(start, count) {
      if !hugePages { requestSmallFolios(count) }
      if madvise(start, count, Self.populate) != 0 { read(count) }
      madvise(start, count, MADV_DONTNEED)
    }
    offset += count
    return true
  }

  /// One call reads no more than the disk's read-ahead or request size.
  private func requestSmallFolios(_ count: Int) {
    for position in stride(from: offset, to: offset + count, by: Self.readBytes) {
      posix_fadvise(descriptor, position, Self.readBytes, POSIX_FADV_WILLNEED)
    }
  }

  /// For kernels before 5.14.
  private func read(_ count: Int) {
    withUnsafeTemporaryAllocation(byteCount: Self.readBytes, alignment: 1) { buffer in
      for position in stride(from: offset, to: offset + count, by: buffer.count) {
        // A part that cannot be read stays cold. The request that needs it reports the error.
        _ = pread(descriptor, buffer.baseAddress, buffer.count, position)
      }
    }
  }
}
