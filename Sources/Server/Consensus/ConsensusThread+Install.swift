// A snapshot that was fetched from another member: Raft rests while the apply thread installs it, and goes on behind it.
import NeedletailMember
import NeedletailRaft
import NeedletailServices

struct FetchedSnapshot: Sendable {
  let path: String
  /// The last entry that it holds.
  let index: UInt64
  /// Called when the file is of no more use, and another may be fetched.
  let done: @Sendable (_ hasFailed: Bool) -> Void
}

extension ConsensusThread {
  func beginInstall(_ snapshot: FetchedSnapshot) {
    guard replica.beginInstall(of: snapshot.index) else { return snapshot.done(false) }
    apply.hand(
      ApplyThread.Install(path: snapshot.path) { applied in
        self.deliver(.installed(applied))
        snapshot.done(applied.index < snapshot.index)
      })
  }

  /// Between two pieces of Raft's work.
  func endInstall() throws(RaftNodeError) {
    guard let applied = installed, try replica.endInstall(applied: applied, members: status.members.table.config) else {
      return
    }
    installed = nil
    // Raft begins with a membership that has all of these changes.
    _ = reports.take()
    var unknown = waiting.takeAll()
    refuse(&unknown, .timedOut)
    // Who joins and has failed knows the others only by what they have told it.
    if applied.index > 0 { membersChanged() }
  }
}
