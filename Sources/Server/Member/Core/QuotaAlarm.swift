// Decides when a member proposes NOSPACE because applied writes have taken it past its quota. Admission cannot prevent
// that: another member, with a larger quota or none, may have admitted them.
//
// A member that lags may be passing a peak that the cluster has long left behind, and its alarm would stop all writes
// again. Its own commit index does not reveal the lag, because it ends with the entries received. The member therefore
// proposes only if it is still over its quota after a ReadIndex round.

struct QuotaAlarm {
  enum Step {
    /// Request a ReadIndex round, and pass it to `awaitConfirmation`.
    case confirm
    case propose
  }

  struct Context {
    /// The member serves, knows a leader and can write to its disks.
    var canPropose: Bool
    /// A NOSPACE proposal of this process is neither committed nor known to be lost.
    var isProposing: Bool
    var grantedRound: UInt64
    var applied: UInt64
    var now_ns: UInt64
  }

  /// The end of the log at startup. Raft hands some of those entries out again, which is a replay.
  private let recoveredIndex: UInt64
  private let timeout_ns: UInt64
  /// The last result of `QuotaExcess.update`.
  private(set) var excessIndex: UInt64 = 0
  /// A sole voter's round is granted at once, so `committed` must be applied too.
  private var confirmation: (round: UInt64, committed: UInt64, until_ns: UInt64)?

  init(recoveredIndex: UInt64, timeout_ns: UInt64) {
    (self.recoveredIndex, self.timeout_ns) = (recoveredIndex, timeout_ns)
  }

  var isDue: Bool { excessIndex > recoveredIndex }

  mutating func take(excessIndex index: UInt64) {
    excessIndex = index
    if !isDue { confirmation = nil }
  }

  /// The alarm stays due until the store reports otherwise, so a lost proposal is confirmed and proposed again.
  mutating func next(_ context: Context) -> Step? {
    guard isDue, context.canPropose, !context.isProposing else {
      confirmation = nil
      return nil
    }
    if mutant(.laggingMemberRaisesAlarm) { return .propose }
    // A round that is older than the request timeout is no evidence that the member has caught up.
    guard let awaited = confirmation, context.now_ns < awaited.until_ns else { return .confirm }
    guard context.grantedRound >= awaited.round, context.applied >= awaited.committed else { return nil }
    confirmation = nil
    return .propose
  }

  mutating func awaitConfirmation(round: UInt64, committed: UInt64, now_ns: UInt64) {
    confirmation = (round, committed, now_ns + timeout_ns)
  }

  func checkInvariants() { precondition(isDue || confirmation == nil) }
}
