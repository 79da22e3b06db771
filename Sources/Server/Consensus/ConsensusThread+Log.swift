// A full disk beneath the log: what it has taken stays there and is tried again, new proposals are refused, reads go on.
import Glibc
import NeedletailMember
import NeedletailServices
import NeedletailWAL

extension ConsensusThread {
  /// All that Raft wants, as far as the disk has room.
  func work() throws(RaftNodeError) {
    do throws(RaftNodeError) {
      // Writes that were begun and found no room are begun again.
      if isFull { do throws(WALError) { try replica.log.submit() } catch { throw .log(error) } }
      try replica.work()
      try endInstall()
    } catch {
      guard case .log(.noSpace(let operation, let file, let code)) = error else { throw error }
      return try becomeFull("\(operation) of \(file)", code)
    }
    // Nothing behind a write that found no room counts until it is written again.
    if replica.log.isFull { return try becomeFull("a write", ENOSPC) }
    guard isFull else { return }
    status.isLogFull.store(false, ordering: .releasing)
    logger.notice("the write-ahead log is writable again: accepting writes")
  }

  func noteFull(_ what: String, _ code: Int32) {
    status.isLogFull.store(true, ordering: .releasing)
    let lacksSpace = code != EMFILE && code != ENFILE
    logger.error(
      "no \(lacksSpace ? "space" : "descriptor") left for the write-ahead log: rejecting writes",
      metadata: ["at": "\(what)", "error": "\(String(cString: strerror(code)))"])
  }

  /// Who waits for what is not on its way is told that the outcome is unknown: it becomes durable once there is room.
  private func becomeFull(_ what: String, _ code: Int32) throws(RaftNodeError) {
    do throws(WALError) { try replica.log.check() } catch { throw .log(error) }
    guard !isFull else { return }
    noteFull(what, code)
    // Segments that a checkpoint gives back are room, too.
    checkpoints.ask()
    let index = replica.log.isFull ? replica.log.durable.index : replica.submittedIndex
    waiting.forEach { _, proposal in
      if proposal.pointee.index > index { timeout.answer(proposal) }
      return true
    }
  }
}
