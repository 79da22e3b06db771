// Installing another member's snapshot while reads go on, and telling all who keep something of the store in memory.
import Glibc
import NeedletailBackend
import NeedletailMVCC
import NeedletailMember
import NeedletailRaft
import NeedletailServices
import NeedletailSnapshot

extension ApplyThread {
  struct Install: Sendable {
    /// Of the snapshot file.
    let path: String
    /// Is told the last entry that the tree holds afterwards, whether or not it was replaced.
    let done: @Sendable (EntryID) -> Void
  }

  private var goesOn: Bool { !status.isStopping.load(ordering: .relaxed) }

  /// False when the store failed for good, or the server stops before the new tree is durable.
  func run(_ job: Install) -> Bool {
    let (users, show) = (status.users, applier.showUsers)
    applier.showUsers = { table in
      if table != users.table { users.isProvisional.store(true, ordering: .sequentiallyConsistent) }
      show(table)
    }
    defer { applier.showUsers = show }
    do {
      if try replaceStore(by: job.path) {
        try showInstalled()
        guard try makeDurable() else { return false }
      }
      users.isProvisional.store(false, ordering: .releasing)
      // What follows the next one gives back the old log, and the space of the tree that is not used.
      checkpoints.ask()
      job.done(try applier.applied())
      return true
    } catch {
      latch.fail("installing a snapshot: \(error)")
      return false
    }
  }

  /// False where the snapshot is damaged or finds no room. Throws where the own database has failed.
  private func replaceStore(by path: String) throws(DatabaseError) -> Bool {
    defer { unlink(path) }
    do { try applier.install(try StoreCopy(file: path) { self.goesOn }) } catch {
      var failure = error as? DatabaseError
      if case SnapshotError.database(let inner) = error { failure = inner }
      if let failure {
        guard case .noSpace = failure else { throw failure }
      }
      if goesOn {
        logger.error("cannot install a peer's snapshot; fetching another", metadata: ["why": "\(error)"])
      }
      return false
    }
    return true
  }

  private func showInstalled() throws(MVCCError) {
    let index = try applier.applied().index
    status.members.show(applier.members)
    status.committed.store(index, ordering: .releasing)
    status.applied.store(index, ordering: .releasing)
    quota.settle(0, used: applier.bytesInUse)
    try noteAlarms()
    feed?.rightsChanged()
    feed?.skipped(through: applier.revisions.through)
    v2?.skipped()
    leases?.reload()
    isRemoving = true
    reports?.report(index, [])
    logger.info("applied snapshot", metadata: ["index": "\(index)", "revision": "\(applier.revisions.through)"])
  }

  /// The log may go on behind the new tree only when that is on disk.
  private func makeDurable() throws(DatabaseError) -> Bool {
    while true {
      do { try applier.checkpoint() } catch .noSpace {
        guard goesOn else { return false }
        usleep(UInt32(ApplyThread.stall_ms) * 1_000)
        continue
      }
      return true
    }
  }
}
