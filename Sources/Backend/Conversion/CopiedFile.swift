// A reader of a file of versions 1 to 3 reads a temporary copy in the current version. The copy has no name, so it ends
// with the last process that uses it. The old file stays unchanged, and is not locked once it has been copied.

import CNeedletail
import Glibc
import NeedletailSystem

/// The old file behind a reader's copy, for `PathWatch`.
struct CopiedFile {
  let status: stat
  private let checkpoint: OldCheckpoint

  /// Returns a store for a new copy. `old` must have a reader's locks.
  static func copy(_ old: OldDatabase, _ options: DatabaseOptions) throws(DatabaseError) -> FilePageStore {
    var status = stat()
    guard fstat(old.lock.borrowedDescriptor, &status) == 0 else {
      throw .io(operation: "fstat \(old.path)", errno: errno, offset: 0)
    }
    let directory = options.conversionSystem.temporaryDirectory()
    let lock: FileLock
    do { lock = try createUnnamed(in: directory) } catch {
      throw .cannotCopy(path: old.path, directory: directory, errno: error.code)
    }
    do throws(DatabaseError) { _ = try old.load(into: lock, path: directory, options) } catch {
      lock.release()
      guard case .noSpace = error else { throw error }
      throw .cannotCopy(path: old.path, directory: directory, errno: ENOSPC)
    }
    return try CopiedFile(status: status, checkpoint: old.checkpoint).open(lock, path: old.path, options)
  }

  private static func createUnnamed(in directory: String) throws(FileLock.Failure) -> FileLock {
    // Glibc's module lacks `O_TMPFILE`, and so do some file systems.
    let unnamed = 0o20_000_000 | O_DIRECTORY
    if let lock = try? FileLock.open(directory, access: O_RDWR | O_EXCL | unnamed, mode: 0o600) { return lock }
    let path = "\(directory)/needletail-\(UInt64.random(in: 0...(.max)))"
    let lock = try FileLock.open(path, access: O_RDWR | O_CREAT | O_EXCL, mode: 0o600)
    unlink(path)
    return lock
  }

  /// Maps the copy that `lock` has open, and takes over `lock`. A copy has no writer, so nothing is locked.
  func open(_ lock: FileLock, path: String, _ options: DatabaseOptions) throws(DatabaseError) -> FilePageStore {
    let descriptor = fcntl(lock.borrowedDescriptor, F_DUPFD_CLOEXEC, 0)
    do throws(DatabaseError) {
      guard descriptor >= 0 else { throw .io(operation: "open \(path)", errno: errno, offset: 0) }
      let store = try FilePageStore(
        descriptor, lock: lock, path: path, as: options.immutable ? .immutable : .reader, options)
      store.original = self
      return store
    } catch {
      if descriptor >= 0 { close(descriptor) }
      lock.release()
      throw error
    }
  }

  /// Whether the old file at `path` has another checkpoint now. A writer of an earlier release commits in place.
  func hasChanged(at path: String) -> Bool {
    Self.withFile(path) { (try? OldCheckpoint.last(in: $0, path: path)) != checkpoint }
  }

  /// Whether `path` names a state of the copied database, in any version.
  func isSameStore(at path: String) -> Bool {
    Self.withFile(path) { OldMetaPage.first(in: $0)?.storeID == checkpoint.storeID }
  }

  /// False if the file cannot be opened.
  private static func withFile(_ path: String, _ test: (Int32) -> Bool) -> Bool {
    guard let file = try? File<SystemError>(path, O_RDONLY | O_NONBLOCK) else { return false }
    return test(file.descriptor)
  }
}
