// When a starting member may trust its authentication state.
//
// A member serves nothing that needs authorization while its state is unknown, or may be older than one it enforced before:
//
// - It has no state from the cluster yet. It waits until it has applied the first commit index that it receives from a
//   leader.
// - Its log ends with a change of users or roles that is not known to be committed. The commit index reaches the disk
//   later than the entries, so the previous process may have applied that change. It waits until the entry is applied
//   or overwritten.
// - It has discarded a corrupt log, which may have held such a change. It waits in the same way for the old log's last
//   entry.
//
// Every other member serves serializable reads at once, also without a quorum.
import NeedletailRaft

package struct AuthRecovery {
  /// The state is trusted once this entry, or any entry of a later term, is applied.
  private var doubtful: EntryID?
  private var needsLeaderCommit: Bool
  private var leaderCommit: UInt64 = 0

  /// Nil if the state can be trusted. `handed` is the last entry that the start has applied.
  /// `discarded` is the end of a discarded log. `hasState` is false before the member has any of the cluster's data.
  package init?(_ log: EntryLog, handed: UInt64, discarded: EntryID?, hasState: Bool) {
    let tail = (try? log.entries(handed + 1..<log.lastIndex + 1, encodedSizeMax: .max)) ?? []
    doubtful = [tail.last(where: \.changesAuth)?.id, discarded].compactMap { $0 }.max()
    needsLeaderCommit = !hasState
    if doubtful == nil, hasState { return nil }
  }

  /// Sets the commit index that this member must apply. Only the first call counts, because under load a follower would
  /// never reach the latest commit index.
  package mutating func leaderHasCommitted(_ index: UInt64) {
    guard needsLeaderCommit else { return }
    (needsLeaderCommit, leaderCommit) = (false, index)
  }

  package func isComplete(applied: EntryID) -> Bool {
    !needsLeaderCommit && applied.index >= leaderCommit && applied >= doubtful ?? applied
  }
}

extension Entry {
  /// Whether the entry may change users, roles or the auth setting. A login does not.
  fileprivate var changesAuth: Bool {
    guard !isConfigChange, let tag = data.withUnsafeBytes({ try? Command($0).tag }) else { return false }
    return tag.concernsUsers && tag != .authenticate
  }
}
