// What a start must know about the data directories of earlier releases. The first commit raises the store's format, and the
// readers of each file decode its older versions.
import Glibc
import NeedletailBackend
import NeedletailMVCC
import NeedletailSnapshot
import NeedletailWAL
import NeedletailSystem

extension DataDirectory {
  /// Runs before the database is opened for recovery. A killed start repeats it.
  package func migrate() throws(RecoveryError) {
    try finishPreparedRescue()
    try markRestored()
  }

  /// Release 0.3.0 downloaded a peer's data to installed.db, and moved that into place at the next start.
  private func finishPreparedRescue() throws(RecoveryError) {
    let prepared = path + "/member/installed.db"
    guard access(prepared, F_OK) == 0 else { return }
    guard try DataDirectory.checkpoint(of: prepared).words[StoreWord.appliedIndex] > appliedIndex() else {
      unlink(prepared)
      return
    }
    try MemberFile.move(prepared, to: databasePath)
  }

  /// 0 if the database is missing or corrupt, and must therefore be replaced.
  private func appliedIndex() throws(RecoveryError) -> UInt64 {
    guard access(databasePath, F_OK) == 0 else { return 0 }
    do throws(RecoveryError) {
      return try DataDirectory.checkpoint(of: databasePath).words[StoreWord.appliedIndex]
    } catch {
      guard error.isDatabaseFailure else { throw error }
      try SnapshotInstall(self).moveDatabaseAside()
      return 0
    }
  }

  /// Release 0.1.0 did not record that a restored directory has no WAL yet. Such a directory is recognized by a database
  /// that was opened only once, and has revisions but no applied entry.
  private func markRestored() throws(RecoveryError) {
    guard identityFile.version == 1, !DataDirectory.holdsLog(logPath), access(databasePath, F_OK) == 0 else { return }
    let found: SnapshotHeader
    do { found = try DataDirectory.checkpoint(of: databasePath) } catch {
      // Recovery reports a corrupt file. After any other error it could open the file, and so destroy the evidence.
      guard error.isDatabaseFailure else { throw error }
      return
    }
    // Each open for writing began a new range of 2⁴⁰ transaction numbers.
    let (opens, words) = (found.transaction >> 40, found.words)
    guard opens == 1, words[StoreWord.appliedIndex] == 0, words[StoreWord.revision] > Store.firstRevision
    else { return }
    try save(parts: .tree)
  }
}

extension IdentityFile {
  /// Release 0.1.0 had no clusters. Its store IDs were random, and it derived the other IDs from them.
  static func idsOfVersion1(_ store: StoreIdentity) -> (log: StoreID, disk: UInt64) {
    (StoreID(high: store.clusterID, low: store.memberID), max(1, store.clusterID ^ store.memberID))
  }

  var beganWithVersion1: Bool { logID == IdentityFile.idsOfVersion1(store).log }
}

extension Rescue {
  /// Releases up to 0.3.0 wrote no history file, so the WAL or the flags must show that the member has peers.
  static func isPossibleWithoutHistory(after error: RecoveryError, _ plan: ClusterPlan, log: LogOpener) -> Bool {
    if case .treeLost = error, log.hasHadPeers { return true }
    return error.isDatabaseFailure && plan.initialMembers.count > 1
  }
}
