// The leader's lease checkpoints, from when they are due until they are applied.
//
// A checkpoint logs the remaining TTL of long leases, with which the next leader restarts them. A renewal must therefore
// undo it through the log before it responds, even if the checkpoint is only proposed.
//
// Proposed values are kept here, apart from the applied ones in `LeaseTable`, and end with the leadership. An entry may
// be lost in an election, and the next leader then renews the lease without undoing anything.
import NeedletailMVCC
import NeedletailMessages

struct LeaseCheckpoints {
  /// The leases in one entry, so that heartbeats are not delayed.
  private static var partMax: Int { 1_000 }
  private static var unproposed: UInt64 { .max }

  private let interval_ms: UInt64
  private var due_ns: UInt64
  /// The leases that the checkpoint in progress has not reached.
  private var rest: [Int64] = []
  /// The remaining TTLs of the part that is in the log and not yet applied. The next part waits for it, so that writes
  /// never queue behind many.
  private var proposed: [Int64: Int64] = [:]
  private var proposedIndex: UInt64 = 0
  /// Maps a lease to the entry that its renewals wait for.
  private var undoing: [Int64: UInt64] = [:]
  /// The leases for which that entry is `unproposed`.
  private var wantedUndos: [Int64] = []

  init(interval_ms: UInt64, now_ns: UInt64) {
    (self.interval_ms, due_ns) = (interval_ms, now_ns + interval_ms * 1_000_000)
  }

  var awaitsApply: Bool { !proposed.isEmpty }
  var hasUndos: Bool { !wantedUndos.isEmpty }
  var nextDeadline_ns: UInt64? { proposed.isEmpty ? rest.isEmpty ? due_ns : 0 : nil }

  func isDue(now_ns: UInt64) -> Bool { nextDeadline_ns.map { $0 <= now_ns } == true }

  func proposedTTL(of lease: Int64) -> Int64? { proposed[lease] }

  func isUndoing(_ lease: Int64) -> Bool { undoing[lease] != nil }

  mutating func undo(_ lease: Int64) {
    guard !isUndoing(lease) else { return }
    undoing[lease] = Self.unproposed
    wantedUndos.append(lease)
  }

  // MARK: Proposing

  /// The caller must pass them to `appended`, `retry` or `giveUp`.
  mutating func takeUndos() -> [Int64] {
    defer { wantedUndos.removeFirst(min(wantedUndos.count, Self.partMax)) }
    return Array(wantedUndos.prefix(Self.partMax))
  }

  /// The next part of the periodic checkpoint. Empty if none is due.
  mutating func takePart(of table: LeaseTable, now_ns: UInt64) -> [LeaseCheckpoint] {
    guard isDue(now_ns: now_ns) else { return [] }
    if rest.isEmpty { (rest, due_ns) = (table.ids, now_ns + interval_ms * 1_000_000) }
    defer { rest.removeLast(min(rest.count, Self.partMax)) }
    let longerThan = Int64(clamping: interval_ms / 1_000)
    return rest.suffix(Self.partMax).compactMap { id in
      table.remaining(id, longerThan: longerThan, now_ns: now_ns).map { LeaseCheckpoint(id: id, remainingTTL: $0) }
    }
  }

  mutating func appended(_ part: [LeaseCheckpoint], undos: [Int64], through index: UInt64) {
    for checkpoint in part { proposed[checkpoint.id] = checkpoint.remainingTTL }
    if !part.isEmpty { proposedIndex = index }
    for lease in undos { undoing[lease] = index }
  }

  mutating func retry(undos: [Int64]) { wantedUndos += undos }

  /// The waiting renewals are served again.
  mutating func giveUp(undos: [Int64]) { for lease in undos { undoing[lease] = nil } }

  // MARK: The log

  mutating func applied(through index: UInt64) {
    if !proposed.isEmpty, index >= proposedIndex { proposed = [:] }
    if !undoing.isEmpty { undoing = undoing.filter { $0.value > index } }
  }

  mutating func endLeadership() { (rest, proposed, undoing, wantedUndos) = ([], [:], [:], []) }

  func checkInvariants() {
    precondition(proposed.count <= Self.partMax)
    precondition(Set(wantedUndos) == Set(undoing.filter { $0.value == Self.unproposed }.keys))
  }
}
