// ReadIndex requests that wait for confirmation that this member was still the leader when they arrived.
//
// Reads are numbered as they arrive. Appends and heartbeats carry the latest number, and responses echo it. A number
// that a quorum has echoed confirms all reads up to it, because those members still followed this leader after the
// reads arrived. There is no state per round, so any number of rounds may be in flight. Numbering restarts with each
// term, and responses from other terms never get here.

struct ReadRounds {
  struct Waiting {
    var request: Message
    /// The commit index when the read arrived.
    var index: UInt64
  }

  private(set) var waiting: [Waiting] = []
  /// The number of the last read that was confirmed; `waiting` begins after it.
  private var confirmed: UInt64 = 0
  private(set) var confirmations = Confirmations()
  /// Reads that arrived before the first commit of this term.
  private var postponed: [Message] = []
  /// The number of contexts in `waiting` and `postponed`.
  private(set) var contexts = 0
  /// A read has arrived since the last round of heartbeats was sent.
  var needsRound = false
  /// The next round goes to all voters. See `Raft.widenReadRound`.
  var isWide = false
  /// The last read that all voters were asked to confirm.
  private var latestWide: UInt64 = 0

  var latest: UInt64 { confirmed + UInt64(waiting.count) }
  /// A read waits whose round has not gone to all voters.
  var awaitsNarrowRound: Bool { !waiting.isEmpty && latestWide < latest }

  /// The context for appends and heartbeats. Responses echo it.
  var context: [UInt8] { waiting.isEmpty ? [] : withUnsafeBytes(of: latest.littleEndian) { [UInt8]($0) } }

  mutating func askedAllVoters() { (isWide, latestWide) = (false, latest) }

  mutating func add(_ request: Message, commit: UInt64) {
    waiting.append(Waiting(request: request, index: commit))
    contexts += request.entries.count
    needsRound = true
  }

  mutating func postpone(_ request: Message) {
    postponed.append(request)
    contexts += request.entries.count
  }

  mutating func takePostponed() -> [Message] {
    let taken = postponed
    postponed = []
    contexts -= taken.reduce(0) { $0 + $1.entries.count }
    return taken
  }

  /// Records the context that a member echoed in this term.
  mutating func acknowledge(_ context: [UInt8], from id: NodeID) {
    guard context.count == 8 else { return }
    let echoed = context.withUnsafeBytes { UInt64(littleEndian: $0.loadUnaligned(as: UInt64.self)) }
    // Clamp the number, because this leader never sent a larger one.
    confirmations.record(mutant(.readPositionReused) ? latest : min(echoed, latest), from: id)
  }

  /// Removes and returns the reads that a quorum has confirmed. `leader` is this member, which confirms all reads.
  mutating func takeConfirmed(_ voters: JointQuorum, leader: NodeID) -> [Waiting] {
    let (latest, confirmations) = (latest, confirmations)
    let quorum = voters.committedIndex { $0 == leader ? latest : confirmations[$0] }
    let reached = min(quorum, latest)
    if reached <= confirmed { return [] }
    let count = Int(reached - confirmed)
    let taken = Array(waiting[..<count])
    waiting.removeFirst(count)
    contexts -= taken.reduce(0) { $0 + $1.request.entries.count }
    confirmed = reached
    if waiting.isEmpty { needsRound = false }
    return taken
  }
}
