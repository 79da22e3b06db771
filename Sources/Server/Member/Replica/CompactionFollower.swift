// Follows the upstream's compactions, which no RPC reports. A read at the replica's compacted revision shows whether there
// has been one. A watch from that revision is then canceled with the new compacted revision.
import NeedletailMVCC
import NeedletailMessages

struct CompactionFollower {
  private static let interval_ns = 5 * ReplicaTime.second

  /// The store's compacted revision, and what it will be once the apply thread is idle.
  private(set) var applied: UInt64
  private var handed: UInt64
  /// The upstream's compacted revision, as far as it is known.
  private var wanted: UInt64
  private(set) var call: UpstreamCall?
  private var wantsZero = false
  /// As of the latest commit, if there has been one since this follower was created.
  private(set) var wasCompacted = false
  /// A read has found a compaction, and the watch is not sent yet.
  private var needsWatch = false
  private(set) var due_ns: UInt64

  init(compacted: UInt64, now_ns: UInt64) {
    (applied, handed, wanted, due_ns) = (compacted, compacted, compacted, now_ns + Self.interval_ns)
  }

  private var oldest: UInt64 { max(wanted, Store.firstRevision) }

  mutating func want(_ revision: UInt64) { wanted = max(wanted, revision) }

  /// A compaction to revision 0 removes nothing, so only its response reveals it. Transactions reject a negative revision
  /// from then on.
  mutating func wantZero() { wantsZero = true }

  mutating func published(_ position: ReplicaPosition) {
    (applied, wasCompacted) = (position.compacted, position.wasCompacted)
  }

  /// Starts the next check, and abandons one that is still running.
  mutating func checkIfDue(on connection: UpstreamConnectionID, now_ns: UInt64, _ effects: inout ReplicaEffects) {
    guard due_ns <= now_ns else { return }
    stopCheck(&effects)
    call =
      needsWatch
      ? effects.locateCompaction(.compactionWatch, after: oldest, on: connection)
      : effects.send(.compactionRead, .range, UpstreamRequest.read(at: oldest), on: connection)
    (needsWatch, due_ns) = (false, now_ns + Self.interval_ns)
  }

  mutating func stopCheck(_ effects: inout ReplicaEffects) {
    if let call = call.take() { effects.append(.cancel(call)) }
  }

  /// Any other error ends the check, and the next one repeats it.
  mutating func receive(_ call: UpstreamCall, _ result: Result<[UInt8], StatusError>, _ effects: inout ReplicaEffects) {
    guard call == self.call else { return }
    switch (call.kind, result) {
    case (.compactionRead, .failure(.compacted)): (self.call, needsWatch, due_ns) = (nil, true, 0)
    case (_, .failure(.notProcessed)): (self.call, needsWatch, due_ns) = (nil, call.kind == .compactionWatch, 0)
    case (.compactionWatch, .success(let body)):
      let outcome = try? WatchOutcome(body)
      want(outcome?.compactRevision ?? 0)
      if outcome?.isCanceled != false || outcome?.hasEvents == true { stopCheck(&effects) }
    default: self.call = nil
    }
  }

  /// Compacts the store once it has reached the upstream's compacted revision. `index` is the last revision handed.
  mutating func flush(index: UInt64, _ effects: inout ReplicaEffects) {
    if exchange(&wantsZero, with: false) { effects.append(.apply([ReplicaEntry(compactingTo: 0, index: index)])) }
    guard wanted > handed, wanted <= index else { return }
    handed = wanted
    effects.append(.apply([ReplicaEntry(compactingTo: wanted, index: index)]))
  }

  func checkInvariants() { precondition(applied <= handed && handed <= wanted) }
}
