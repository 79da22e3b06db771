// The disk space of PATH-shm. A store into a page without space would raise SIGBUS on a full disk.
//
// The file is sparse, and its allocated part is a prefix whose length is a power of two. A store needs space for its
// whole folio. Folios are aligned to their size, so none that begins inside the prefix extends into the hole.

import CNeedletail
import Glibc
import Synchronization
import NeedletailSystem

extension SharedFile {
  /// The header and eight blocks, and at least one page of any kernel.
  static var initialBytes: Int { 64 << 10 }

  /// Zeroes a file that no process has mapped, and leaves it with `initialBytes` of space.
  func blank(_ descriptor: Int32) throws(DatabaseError) {
    nt_overwrite_in_place_discarding(descriptor)
    let wasEmpty = nt_file_size(descriptor) == 0
    // Unlike `fallocate`, a write also replaces blocks that are shared with a copy or a snapshot.
    do { try File<SystemError>(descriptor).write(repeatElement(0, count: Self.initialBytes), at: 0) } catch {
      // Make a new file empty again, so that `abandon` removes it.
      defer { if wasEmpty { _ = ftruncate(descriptor, 0) } }
      throw failure("write", error.code, bytes: Self.initialBytes)
    }
    // Discard the old contents, and give the file the length that a participant requires.
    for size in [Self.initialBytes, SharedMemory.byteCount] where ftruncate(descriptor, off_t(size)) != 0 {
      throw failure("truncate", errno, bytes: size)
    }
  }

  /// Allocates at least the first `count` bytes. Any number of participants may do so at once.
  func allocate(_ count: Int, of memory: SharedMemory) throws(DatabaseError) {
    let recorded = Int(clamping: memory[.allocatedBytes].pointee.load(ordering: .acquiring))
    // Skip the part that is already allocated, because XFS and btrfs can report a full disk even for it.
    let start = min(recorded, max(0, lock.fileSize))
    guard start < count else { return }
    let end = 1 << (Int.bitWidth - (count - 1).leadingZeroBitCount)
    let code = lock.allocate(start..<end)
    guard code == 0 else { throw failure("fallocate", code, bytes: end - start) }
    memory[.allocatedBytes].pointee.max(UInt64(end), ordering: .releasing)
  }

  private func failure(_ operation: String, _ code: Int32, bytes: Int) -> DatabaseError {
    code == ENOSPC || code == EDQUOT
      ? .noSpace(bytes: UInt64(bytes)) : .io(operation: "\(operation) \(path)", errno: code, offset: 0)
  }
}
