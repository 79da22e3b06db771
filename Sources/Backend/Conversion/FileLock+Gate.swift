// The gate: a byte lock that tells a conversion from the other holders of a file's locks. An open waits for the gate
// however long it takes, and fails at any other lock.
//
// A converting writer holds it exclusively, on the old file and on the new one. A reader holds it shared while it
// copies.

import Glibc

extension FileLock {
  /// Beyond the bytes that any release locks for other purposes.
  private static var gate: UInt64 { Participant.bytes.upperBound }

  /// Does nothing on a file system without byte locks.
  func enterGate(_ mode: Mode, path: String, waits: Bool = true) throws(DatabaseError) {
    while true {
      do { return try lock(byte: Self.gate, mode) } catch {
        guard case .busy = error else { return }
      }
      // A lock on the whole file is no conversion, and may never end. NFS implements `flock` with one.
      guard waits, !isLocked(Self.gate + 1..<Self.gate + 2, against: mode) else { throw .inUse(path: path) }
      usleep(5_000)
    }
  }

  func leaveGate() { unlock(byte: Self.gate) }

  /// Takes the gate, and the locks of an unshared open by an earlier release. False if the file no longer has its path.
  func lockOldFile(_ path: String, as mode: AccessMode, waits: Bool) throws(DatabaseError) -> Bool {
    try enterGate(mode.isReadOnly ? .shared : .exclusive, path: path, waits: waits)
    guard covers(path: path) else { return false }
    do { try lockUnshared(path: path, as: mode, patience_ms: 100) } catch {
      throw error == .inUse(path: path) ? .oldFileInUse(path: path) : error
    }
    // A participant of an earlier release may hold no `flock`, and may begin to write at any time.
    guard !hasParticipants else { throw .oldFileInUse(path: path) }
    return true
  }
}
