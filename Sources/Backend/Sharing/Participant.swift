// Membership among the processes that share a database file.
//
// All locks but the `flock` are open file description locks. The kernel releases them when their process dies, and they
// do not depend on PIDs.
//
//   database, flock, shared       every participant: excludes writers that do not share the file
//   database, byte 0, exclusive   the writer; read-only opens that do not participate hold it shared
//   database, byte 1 + nonce      every participant, shared: shows that PATH-shm is in use, and which one
//   PATH-shm, byte 0              the attach lock: a process that joins, or that marks a clean close
//   PATH-shm, two bytes at 2^20   the turn of writers that take turns, and its gate (`TurnLock`)
//   PATH-shm, byte 1 + block      the reader process that owns the block, or the writer while it clears the block
//   PATH-shm, byte 2^19, shared   the writer, which owns no block: shows that the file is mapped

import CNeedletail
import Glibc
import Synchronization

final class Participant: Sendable {
  static var noncesEnd: UInt64 { 1 << 62 }
  /// The bytes of all possible nonces.
  static var bytes: Range<UInt64> { 1..<1 + noncesEnd }
  private static var mappedByte: UInt64 { 1 << 19 }
  /// How long to wait for the `flock`. This outlasts a process that holds it only to reject the file, or that is
  /// exiting.
  private static var flockPatience_ms: Int { 100 }

  let memory: SharedMemory
  /// No other participant existed, so `memory` is blank and the opener must export the checkpoint.
  let isFirst: Bool
  /// Owned by the page store.
  let databaseLock: FileLock
  let file: SharedFile
  /// Whether `blockCount` has seen the extension.
  let isExtended = Atomic(false)
  /// Whether this is a writer that has made its first export.
  let isExporting = Atomic(false)

  /// Joins the participants of the file that `lock` has open, and returns with the attach lock held. Nil if the caller
  /// should open the file again.
  static func attach(
    _ path: String, descriptor: Int32, lock: FileLock, isWriter: Bool, mayFormat: Bool, inherited: InheritedFiles?
  ) throws(DatabaseError) -> Participant? {
    var status = stat()
    guard fstat(descriptor, &status) == 0, status.st_mode & S_IFMT == S_IFREG else { throw .notADatabase(path: path) }
    guard nt_is_on_network(descriptor) == 0 else { throw .sharingUnsupported(path: path) }
    // A reader waits briefly while the file is empty, because the writer that created it is about to take the attach
    // lock.
    for _ in 0..<flockPatience_ms where !mayFormat && nt_file_size(descriptor) == 0 { usleep(1_000) }
    // Reject a foreign file before touching PATH-shm, because other programs, such as SQLite, use that name too.
    guard Meta.mayBeDatabase(start: lock.read(count: Meta.startBytes)) else { throw .notADatabase(path: path) }
    // Create PATH-shm only with write access to the database. Another user's file might not be writable for the writer.
    let creates = isWriter || faccessat(AT_FDCWD, path, W_OK, AT_EACCESS) == 0
    var file =
      if let file = try inherited?.attachShared(path: path, lock: lock, database: status) { file } else {
        try SharedFile(attaching: try SharedFile.path(forDatabase: path), creates: creates, database: status)
      }
    do throws(DatabaseError) {
      // Retry while a failed or dead first participant is leaving. It may release the attach lock before its other
      // locks.
      let isLeaving = file.isUnused && lock.hasParticipants
      if file.isInherited || lock.covers(path: path), !isLeaving {
        return try Participant(path, status, lock, &file, isWriter: isWriter) { () throws(DatabaseError) in
          try Database.validate(descriptor, path: path, mayFormat: mayFormat)
        }
      }
      file.abandon()
      usleep(5_000)
      return nil
    } catch {
      file.abandon()
      throw error
    }
  }

  private init(
    _ path: String, _ status: stat, _ lock: FileLock, _ file: inout SharedFile, isWriter: Bool,
    validate: () throws(DatabaseError) -> Void
  ) throws(DatabaseError) {
    do throws(FileLock.Failure) {
      if isWriter { try lock.lock(byte: 0, .exclusive) }
      try lock.takeFlock(.shared, patience_ms: Self.flockPatience_ms)
    } catch {
      throw DatabaseError(error, path: path)
    }
    // Look for participants only under the `flock`. Without it, the last participant could leave and an unshared writer
    // could change the file.
    isFirst = !lock.hasParticipants
    guard let memory = try isFirst ? file.initialize(for: status, validate: validate) : file.join() else {
      throw .inUse(path: path)
    }
    (self.memory, databaseLock, self.file) = (memory, lock, file)
    // Fail if a participant has locked another nonce's byte. That means that PATH-shm was deleted, or that the database
    // has a second name. Lock before testing, so that two openers with different nonces cannot both succeed.
    let byte = 1 + memory[.nonce].relaxed % Self.noncesEnd
    do { try lock.lock(byte: byte, .shared) } catch { throw DatabaseError(error, path: path) }
    guard !lock.isLocked(1..<byte), !lock.isLocked(byte + 1..<Self.bytes.upperBound) else { throw .inUse(path: path) }
    if isWriter {
      do { try file.lock.lock(byte: Self.mappedByte, .shared) } catch { throw DatabaseError(error, path: path) }
    }
    // Clear `replaced`, because the database may have been renamed back to its path.
    if !file.isInherited { memory[.replaced].relaxed = 0 }
  }

  deinit {
    // Unregister the mapping first. A fork handler would otherwise replace whatever is mapped at this address later.
    file.lock.protect(nil)
    munmap(memory.address, SharedMemory.extendedByteCount)
  }

  /// The locks on PATH-shm.
  var sharedLock: FileLock { file.lock }

  var isAlone: Bool { !databaseLock.hasParticipants }

  /// Takes the attach lock until `admitOthers`, so that no process can join. False if another participant exists.
  func excludeOthers() -> Bool {
    guard isAlone, (try? file.lock.lock(byte: 0, .exclusive, patience_ms: SharedFile.patience_ms)) != nil else {
      return false
    }
    // A process may have joined during the wait.
    if isAlone { return true }
    admitOthers()
    return false
  }

  /// Ends `attach` or `excludeOthers`. Idempotent.
  func admitOthers() { file.lock.unlock(byte: 0) }

  /// False if another process holds the block. A lock that this participant holds is no obstacle.
  func lock(block: Int) -> Bool { (try? file.lock.lock(byte: 1 + UInt64(block), .exclusive)) != nil }

  func unlock(block: Int) { file.lock.unlock(byte: 1 + UInt64(block)) }

  /// Releases the blocks. From then on `memory` is private and zero, so that a late reader disturbs no other process.
  func detach() { file.lock.release() }

  /// `detach` after a failed open.
  func abandon() { file.abandon() }
}
