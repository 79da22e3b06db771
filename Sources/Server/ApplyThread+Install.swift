// Installing another member's snapshot while reads go on, and telling all who keep something of the store in memory.
import Glibc
import NeedletailBackend
import NeedletailMVCC
import NeedletailMember
import NeedletailServices
import NeedletailSnapshot
import NeedletailThreads

extension ApplyThread {
  private var goesOn: Bool { !status.isStopping.load(ordering: .relaxed) }

  /// False when the store failed for good, or the server stops before the new tree is durable.
  func runInstall(_ path: String) -> Bool {
    status.storage.isInstalling.store(true, ordering: .relaxed)
    defer { status.storage.isInstalling.store(false, ordering: .relaxed) }
    do {
      if try replaceStore(by: path) {
        try publisher.publishInstall()
        feed.rightsChanged()
        feed.skipped(through: applier.revisions.through)
        v2?.skipped()
        guard try makeDurable() else { return false }
      }
      // What follows the next one gives back the old log, and the space of the tree that is not used.
      checkpoints.ask()
      try publisher.finishInstall()
      return true
    } catch {
      latch.fail("installing a snapshot: \(error)")
      return false
    }
  }

  /// False where the snapshot is damaged or finds no room. Throws where the own database has failed.
  private func replaceStore(by path: String) throws(DatabaseError) -> Bool {
    defer { unlink(path) }
    do { try publisher.install(try StoreCopy(file: path) { self.goesOn }) } catch {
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

  /// The log may go on behind the new tree only when that is on disk.
  private func makeDurable() throws(DatabaseError) -> Bool {
    while true {
      let begun_ns = monotonicNanoseconds()
      do { try applier.checkpoint() } catch .noSpace {
        guard goesOn else { return false }
        usleep(UInt32(ApplyThread.stall_ms) * 1_000)
        continue
      }
      let (figures, now_ns) = (status.storage, monotonicNanoseconds())
      figures.installSyncs.record(now_ns - begun_ns, times: 1)
      figures.installs.record(now_ns - min(now_ns, figures.downloadBegun_ns.load(ordering: .relaxed)), times: 1)
      return true
    }
  }
}
