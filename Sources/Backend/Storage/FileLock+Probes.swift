// Finds out from a database file's locks how it is being used. `Participant` lists the locks.

import Glibc

extension FileLock {
  /// Whether another descriptor belongs to a participant.
  var hasParticipants: Bool { isLocked(Participant.bytes) }

  /// Whether another descriptor belongs to the writer of a shared database.
  var hasSharedWriter: Bool { isLocked(0..<1, against: .shared) }

  /// Whether a database is open on the file, under any name and in any process.
  package static func isInUse(_ path: String) -> Bool {
    probe(path) { lock in
      do throws(Failure) { try lock.takeFlock(.exclusive) } catch { if case .busy = error { return true } }
      return lock.isLocked(0..<Participant.bytes.upperBound)
    }
  }

  /// Whether a database is open for writing on the file.
  package static func hasWriter(_ path: String) -> Bool {
    probe(path) { (try? $0.takeFlock(.shared)) == nil || $0.hasSharedWriter }
  }

  /// Whether processes share the database now.
  package static func isShared(_ path: String) -> Bool { probe(path) { $0.hasParticipants } }

  /// Whether a read-only open should participate: the file is shared now, or a writer has begun to share it.
  static func requiresSharing(_ path: String) -> Bool { probe(path) { $0.hasParticipants || $0.hasSharedWriter } }

  /// Runs `test` on a temporary descriptor. False if the file cannot be opened.
  private static func probe(_ path: String, _ test: (FileLock) -> Bool) -> Bool {
    guard !path.utf8.contains(0), let lock = try? open(path, access: O_RDONLY) else { return false }
    defer { lock.release() }
    return test(lock)
  }
}
