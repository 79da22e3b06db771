// How a member of a cluster starts when its database is lost or corrupt.
//
// An empty placeholder replaces the database, and the member starts in the state `rescuing`. Its core fetches a peer's
// snapshot and installs it, as for a lagging member. The WAL is kept, and with it the member's votes and acknowledged
// entries. The install removes the placeholder's mark in the same commit, so a start after a crash resumes the rescue.
import NeedletailBackend
import NeedletailMVCC

package enum Rescue {
  /// Whether a start that failed with `error` should be retried with a placeholder.
  package static func isPossible(
    after error: RecoveryError, _ directory: any MemberDirectory, _ plan: ClusterPlan, log: LogOpener
  ) -> Bool {
    guard directory.identityFile.parts.contains(.tree) else { return false }
    guard let history = directory.history else { return isPossibleWithoutHistory(after: error, plan, log: log) }
    guard !history.members.isEmpty else { return false }
    switch error {
    // The database has lost its latest checkpoints.
    case .logGap(let applied, _): return (try? log.firstContinuedIndex()) ?? 0 > applied
    case .membersUnknown, .bootstrapInterrupted: return true
    default: return error.isDatabaseFailure
    }
  }

  /// Turns a new database into a placeholder. It is durable on return.
  package static func mark(_ database: Database, _ file: IdentityFile) throws(RecoveryError) {
    do { _ = try Store.open(database, identity: file.store) } catch { throw .store(error) }
    try MemberTable.rewrite(database) { ($0.diskID, $0.awaitsRescue) = (file.diskID, true) }
  }
}
