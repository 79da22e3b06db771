// The leader's read lease, and the promises that it rests on. `Leases` are the clients' leases.
//
// The leader sends an offer with each heartbeat. A reply is a promise not to vote for a stated time, and nothing but
// time ends it: neither a new term nor a restart. While a quorum is bound, no other leader can be elected, so this
// leader's commit index covers every acknowledged write.
//
// Each member measures only durations, on its `LeaseClock`. The leader counts from the sending of its offer, which
// precedes the promise, and counts nine tenths of it, because the clocks' rates may differ by a tenth.
import NeedletailRaft

struct ReadLeases {
  /// What the leader knows of one member in this term.
  private struct Promise {
    let id: NodeID
    var serial: UInt64 = 0
    var end_ns: UInt64 = 0
  }

  private let id: NodeID
  private let incarnation: UInt64
  /// The length of this member's promises. 0 if it neither gives promises nor asks for them.
  private let length_ns: UInt64
  /// The length that an earlier process has recorded, and when that process's promises have ended at the latest.
  private let inherited: (length_ns: UInt64, end_ns: UInt64)
  private var withholdsUntil_ns: UInt64
  /// The term of the last promise. Only a mutant depends on it.
  private var promisedTerm: UInt64?

  /// The last offer of this member.
  private var offered = LeaseOffer.Head(term: 0, serial: 0, sent_ns: 0)
  private var promises: [Promise] = []
  /// Set at each of Raft's ticks.
  var isOfferDue = false

  /// `recorded_ns` is from the term file. The flags cannot tell what was promised, because they may have changed.
  init(_ id: NodeID, incarnation: UInt64, _ options: ConsensusOptions, recorded_ns: UInt64, now: Instant) {
    (self.id, self.incarnation) = (id, incarnation)
    length_ns = options.readLeases == .none ? 0 : options.promise_ns
    let owed_ns = mutant(.promiseForgotten) ? 0 : mutant(.promiseFromNewFlags) ? length_ns : recorded_ns
    inherited = (owed_ns, now.leaseTime_ns + owed_ns)
    withholdsUntil_ns = inherited.end_ns
  }

  /// If this is false, the member withholds no vote and holds no lease, ever.
  var isUsed: Bool { length_ns | inherited.length_ns != 0 }

  // MARK: Promises

  /// What the term file must record. The length falls only after the earlier process's promises have ended.
  func lengthToRecord_ns(now: Instant) -> UInt64 {
    now.leaseTime_ns < inherited.end_ns ? max(length_ns, inherited.length_ns) : length_ns
  }

  /// The only voter is exempt: no other member can lead, so no lease relies on it.
  func withholdsVotes(in term: UInt64, voters: JointQuorum, now: Instant) -> Bool {
    if mutant(.promiseEndsWithTerm), term > promisedTerm ?? .max { return false }
    return now.leaseTime_ns < withholdsUntil_ns && !voters.isAlone(id)
  }

  /// Whether a later process would keep a promise that this one gives now.
  func isRecorded(_ recorded_ns: UInt64) -> Bool { length_ns > 0 && recorded_ns >= length_ns }

  /// A leader is part of the quorum that its grants rest on, also after it has stepped down.
  mutating func withholdVote(until_ns: UInt64) {
    if !mutant(.grantorVotes) { withholdsUntil_ns = max(withholdsUntil_ns, until_ns) }
  }

  /// Promises only in the offer's term, because this member may have voted in a later one. `recorded_ns` is durable.
  mutating func reply(to offer: LeaseOffer, _ standing: Standing, recorded_ns: UInt64, now: Instant) -> LeaseReply? {
    let isCurrent = offer.head.term == standing.term && standing.role == .follower
    guard isRecorded(recorded_ns), isCurrent || mutant(.promiseInOtherTerm) else { return nil }
    withholdsUntil_ns = max(withholdsUntil_ns, now.leaseTime_ns + length_ns)
    promisedTerm = offer.head.term
    return LeaseReply(offer: offer.head, promise_ns: length_ns, incarnation: incarnation, stamp_ns: now.leaseTime_ns)
  }

  // MARK: The leader's lease

  /// Whether all members get an offer now.
  mutating func takeDueOffer(_ standing: Standing) -> Bool {
    defer { isOfferDue = false }
    guard length_ns > 0, standing.role == .leader else { return false }
    guard offered.term != standing.term else { return isOfferDue }
    (offered.term, offered.serial, promises) = (standing.term, 0, [])
    return true
  }

  mutating func nextOffer(floor: UInt64, now: Instant) -> LeaseOffer.Head {
    (offered.serial, offered.sent_ns, offered.floor) = (offered.serial + 1, now.leaseTime_ns, floor)
    return offered
  }

  /// Returns whether it is the member's newest reply in this term.
  @discardableResult
  mutating func take(_ reply: LeaseReply, from member: NodeID, now: Instant) -> Bool {
    let head = reply.offer
    guard (head.term == offered.term && head.serial <= offered.serial) || mutant(.replyOfOtherTerm),
      head.serial > 0, head.sent_ns <= offered.sent_ns, head.floor <= offered.floor
    else { return false }
    if !promises.contains(where: { $0.id == member }) { promises.append(Promise(id: member)) }
    guard let i = promises.firstIndex(where: { $0.id == member }), head.serial > promises[i].serial else {
      return false
    }
    // This member's own length bounds the lease, so its flags alone tell how long a lease can last.
    let stated_ns = mutant(.promiseAssumed) ? length_ns : min(reply.promise_ns, length_ns)
    let start_ns = mutant(.promiseFromReply) ? now.leaseTime_ns : head.sent_ns
    let end_ns = start_ns + (mutant(.noLeaderMargin) ? stated_ns : stated_ns / 10 * 9)
    (promises[i].serial, promises[i].end_ns) = (head.serial, max(promises[i].end_ns, end_ns))
    return true
  }

  /// The end of the member's promise as this leader counts it, in lease time.
  func promiseEnd_ns(of member: NodeID) -> UInt64 { promises.first { $0.id == member }?.end_ns ?? 0 }

  /// When the lease ends, in lease time. 0 without a lease. The leader itself counts as bound, because it withdraws the
  /// lease before it sends a vote.
  func end_ns(_ standing: Standing, _ reads: ReadStanding, now: Instant) -> UInt64 {
    guard reads.permitsLease, offered.term == standing.term, !reads.voters.isAlone(id) else { return 0 }
    var end_ns = reads.voters.committedIndex { voter in
      voter == id ? .max : promiseEnd_ns(of: voter)
    }
    if mutant(.learnersPromise) {
      end_ns = promises.map(\.end_ns).sorted(by: >).dropFirst(max(0, reads.voters.incoming.count / 2 - 1)).first ?? 0
    }
    return end_ns > now.leaseTime_ns ? end_ns : 0
  }

  func checkInvariants() {
    precondition(promises.allSatisfy { $0.serial <= offered.serial } || mutant(.replyOfOtherTerm))
    precondition(withholdsUntil_ns >= inherited.end_ns && (length_ns > 0 || promises.isEmpty))
  }
}

extension JointQuorum {
  func isAlone(_ id: NodeID) -> Bool { !isJoint && incoming.count == 1 && incoming.contains(id) }

  /// Whether the members that satisfy the predicate are a quorum.
  func hasQuorum(where isCounted: (NodeID) -> Bool) -> Bool { voteResult(isCounted) == .won }
}
