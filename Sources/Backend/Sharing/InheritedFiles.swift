// Opening, in a forked child, the file that the parent has open. Its path may name another file by now, or the child may
// have changed its user.

import CNeedletail
import Glibc

/// The parent's objects, whose locks have spare descriptors in the child.
struct InheritedFiles {
  let store: FilePageStore
  /// Nil unless the parent is a participant.
  let shared: SharedFile?
  let pathWatch: PathWatch?

  /// Returns a descriptor for mapping, and an unlocked lock.
  func openDatabase(path: String) throws(DatabaseError) -> (Int32, FileLock) {
    let lock: FileLock
    do { lock = try store.lock.openSpare() } catch { throw DatabaseError(error, path: path) }
    var descriptor = nt_open_again(lock.borrowedDescriptor)
    if descriptor < 0 {
      // Prefer the parent's descriptor. A mapping of the lock's own would let this process's children keep its locks
      // after it is killed.
      let source =
        store.mode != .immutable && lock.covers(store.descriptor) ? store.descriptor : lock.borrowedDescriptor
      descriptor = fcntl(source, F_DUPFD_CLOEXEC, 0)
    }
    guard descriptor >= 0 else {
      let code = errno
      lock.release()
      throw .io(operation: "open \(path)", errno: code, offset: 0)
    }
    return (descriptor, lock)
  }

  /// Nil unless the parent reads a temporary copy of an old file.
  func openCopy(path: String, _ options: DatabaseOptions) throws(DatabaseError) -> FilePageStore? {
    guard let original = store.original else { return nil }
    let lock: FileLock
    do { lock = try store.lock.openSpare() } catch { throw DatabaseError(error, path: path) }
    return try original.open(lock, path: path, options)
  }

  /// Attaches to the parent's -shm file. Nil if the one at `path` serves this process, as it serves any new participant.
  func attachShared(path: String, lock: FileLock, database: stat) throws(DatabaseError) -> SharedFile? {
    let isAtPath = lock.covers(path: path)
    guard let shared, shared.lock.hasSpare else {
      if isAtPath { return nil }
      // A reader then opens the file unshared, as it does without access to the -shm file.
      throw .io(operation: "open \(path)-shm", errno: EACCES, offset: 0)
    }
    if isAtPath, faccessat(AT_FDCWD, shared.path, R_OK | W_OK, AT_EACCESS) == 0 || errno == ENOENT { return nil }
    return try SharedFile(inheriting: shared, database: database)
  }
}

extension Database {
  /// In a forked child, opens this inherited database's file with the same options. Throws `replaced` if another
  /// database has taken over its -shm file, and `io` with `EBADF` if no spare descriptor is left.
  package func reopen() throws(DatabaseError) -> Database {
    assert(!home.isHere)
    var options = options
    (options.create, options.shared) = (false, options.shared || mode.isShared)
    let shared = readers.participant?.file
    guard let file = store as? FilePageStore, file.lock.hasSpare, mode.isReadOnly || shared?.lock.hasSpare != false
    else { throw .io(operation: "reopen \(path)", errno: EBADF, offset: 0) }
    let database = try Self.open(path, options, InheritedFiles(store: file, shared: shared, pathWatch: pathWatch))
    closeInheritedDescriptors()
    return database
  }

  /// In a forked child. The parent's mappings stay, because inherited values point into them.
  package func closeInheritedDescriptors() {
    assert(!home.isHere)
    readers.participant?.detach()
    // Without its spare, the child may have closed all descriptors and reused their numbers.
    if let file = store as? FilePageStore, file.lock.hasSpare { file.closeDescriptors() }
  }
}
