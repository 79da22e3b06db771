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

  /// The message context: the latest read's number, and the tick at which the message was sent.
  struct Position: Equatable {
    var read: UInt64
    var tick: UInt64

    init(read: UInt64, tick: UInt64) {
      self.read = read
      self.tick = tick
    }

    init?(_ context: [UInt8]) {
      guard context.count == 16 else { return nil }
      func number(_ from: Int) -> UInt64 { (0..<8).reduce(0) { $0 | UInt64(context[from + $1]) << UInt64($1 * 8) } }
      self.init(read: number(0), tick: number(8))
    }

    var context: [UInt8] {
      withUnsafeBytes(of: (read.littleEndian, tick.littleEndian)) { [UInt8]($0) }
    }
  }

  private struct Ack {
    var id: NodeID
    /// The highest read number that the member echoed.
    var read: UInt64
    /// The latest send tick that the member echoed, plus one.
    var tickAfter: UInt64
  }

  private(set) var waiting: [Waiting] = []
  /// The number of the last read that was confirmed; `waiting` begins after it.
  private var confirmed: UInt64 = 0
  private var acks: [Ack] = []
  /// Reads that arrived before the first commit of this term.
  private var postponed: [Message] = []
  /// The number of contexts in `waiting` and `postponed`.
  private(set) var contexts = 0
  /// A read has arrived since the last round of heartbeats was sent.
  var needsRound = false

  var latest: UInt64 { confirmed + UInt64(waiting.count) }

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

  /// Records the position that a member echoed in this term.
  mutating func acknowledge(_ id: NodeID, _ position: Position, now: UInt64) {
    // Clamp the values, because this leader never sent larger ones.
    var read = min(position.read, latest)
    var tickAfter = min(position.tick, now) + 1
    if mutant(.readPositionReused) { read = latest }
    if mutant(.leaseFromResponse) { tickAfter = now + 1 }
    if let at = acks.firstIndex(where: { $0.id == id }) {
      acks[at].read = max(acks[at].read, read)
      acks[at].tickAfter = max(acks[at].tickAfter, tickAfter)
    } else {
      acks.append(Ack(id: id, read: read, tickAfter: tickAfter))
    }
  }

  /// Up to `count` voters, preferring those that confirmed the most recent reads.
  func mostRecentlyConfirming(_ count: Int, of voters: MemberSet, leader: NodeID) -> [NodeID] {
    var chosen: [NodeID] = []
    for _ in 0..<count {
      var best: Ack?
      for ack in acks where ack.id != leader && voters.contains(ack.id) && !chosen.contains(ack.id) {
        if best.map({ ($0.read, $0.tickAfter, $0.id) < (ack.read, ack.tickAfter, ack.id) }) ?? true { best = ack }
      }
      if let best { chosen.append(best.id) }
    }
    return chosen
  }

  /// Removes and returns the reads that a quorum has confirmed. `leader` is this member, which confirms all reads.
  mutating func takeConfirmed(_ voters: JointQuorum, leader: NodeID) -> [Waiting] {
    let (latest, acks) = (latest, acks)
    let quorum = voters.committedIndex { id in
      id == leader ? latest : acks.first { $0.id == id }?.read
    }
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

  /// The last tick at which a quorum is known to have followed this leader, or nil if there is none.
  ///
  /// The lease starts when the messages that a quorum acknowledged were sent, not when the responses arrived. Each of
  /// those members received its message after that tick, and grants no vote for an election timeout from then on.
  func leaseStart(_ voters: JointQuorum, leader: NodeID, now: UInt64) -> UInt64? {
    let quorum = voters.committedIndex { id in
      id == leader ? now + 1 : acks.first { $0.id == id }?.tickAfter
    }
    return quorum == 0 || quorum == .max ? nil : quorum - 1
  }
}
