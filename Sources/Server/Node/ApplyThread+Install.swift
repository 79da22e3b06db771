// Installs another member's snapshot or a replica's base copy while reads continue,
// and notifies the components that cache store state.
import Glibc
import NeedletailBackend
import NeedletailMVCC
import NeedletailMember
import NeedletailServices
import NeedletailSnapshot
import NeedletailSystem

extension ApplyThread {
  private var goesOn: Bool { !status.isStopping.load(ordering: .relaxed) }

  /// False if the store failed permanently, or if the server stops before the new tree is durable.
  func runInstall(_ path: String) -> Bool {
    status.storage.isInstalling.store(true, ordering: .relaxed)
    defer { status.storage.isInstalling.store(false, ordering: .relaxed) }
    do {
      let isReplaced = try replaceStore(by: path)
      if isReplaced {
        removalFailure = nil
        try runner.publishInstall()
        v2?.skipped()
        guard try makeDurable() else { return false }
      }
      // The next checkpoint lets the old WAL segments and the tree's unused space be reclaimed.
      checkpoints.ask()
      try publisher.finishInstall(succeeded: isReplaced)
      return true
    } catch {
      failure.stop("installing a snapshot", error)
      return false
    }
  }

  /// False if the snapshot is corrupt or the disk is full. Throws if the local database has failed.
  private func replaceStore(by path: String) throws(DatabaseError) -> Bool {
    defer { unlink(path) }
    do { try installFile(path) } catch {
      var failure = error as? DatabaseError
      if case SnapshotError.database(let inner) = error { failure = inner }
      if case MVCCError.storage(let inner) = error { failure = inner }
      if let failure {
        guard case .noSpace = failure else { throw failure }
      }
      if goesOn {
        let what = isReplica ? "the base copy" : "a peer's snapshot"
        logger.error("cannot install \(what); fetching another", metadata: ["why": "\(error)"])
      }
      return false
    }
    return true
  }

  private func installFile(_ path: String) throws {
    guard isReplica else { return try publisher.install(try StoreCopy(file: path) { self.goesOn }) }
    let file = try BaseCopyFile(opening: path)
    try applier.install(baseCopyAt: file.revision) {
      guard goesOn else { throw SnapshotError.cancelled }
      return try file.nextPage()
    }
  }

  /// The log may continue from the new tree only after that tree is durable.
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
