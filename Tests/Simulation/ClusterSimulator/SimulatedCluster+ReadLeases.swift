// The promises that a leader's read lease rests on. The checks use only the frames that members send, and virtual time.
//
// P1: a member that has promised, or has granted a lease, ignores vote requests of every term and does not campaign
//     before that ends, also after a restart. A transfer and the only voter are exempt.
// P2: a member promises nothing to the leader of an earlier term than one that it has voted in.
// P3: a lease ends before the promises of a quorum do, even if the leader's clock runs at its slowest from then on.
//     It also ends before another member becomes the only voter, which is exempt from its promises.

import NeedletailMember
import NeedletailRaft

struct VoteLedger {
  /// The virtual time until which each member has promised the leader of a term not to vote.
  fileprivate var promises: [NodeID: [(term: UInt64, until_ns: Int64)]] = [:]
  /// The last term in which each member has voted for another. A vote for itself may be lost in a crash.
  fileprivate var lastTerms: [NodeID: UInt64] = [:]
  /// The terms whose election a leadership transfer has begun.
  fileprivate var transferTerms: Set<UInt64> = []
  /// For a voter and a candidate, the number of requests that the voter may still respond to.
  fileprivate var permitted: [[NodeID]: Int] = [:]
}

extension SimulatedCluster {
  /// No clock runs faster than virtual time, so the member must keep the promise at least until then.
  func promised(_ reply: LeaseReply, by member: SimulatedMember) throws {
    guard disaster == nil else { return }
    let (term, until_ns) = (reply.offer.term, now_ns + Int64(reply.promise_ns))
    if let voted = votes.lastTerms[member.id], voted > term {
      throw Violation("\(member) promises in term \(term), and has voted in term \(voted)")
    }
    record(promiseOf: member.id, in: term, until_ns: until_ns)
  }

  func record(promiseOf id: NodeID, in term: UInt64, until_ns: Int64) {
    let kept = votes.promises[id]?.filter { $0.until_ns > ($0.term == term ? until_ns : now_ns) } ?? []
    votes.promises[id] = kept + [(term, until_ns)]
  }

  func hasPromised(_ id: NodeID, in term: UInt64, until_ns: Int64) -> Bool {
    votes.promises[id]?.contains { $0.term == term && until_ns <= $0.until_ns } == true
  }

  func isBoundByPromise(_ id: NodeID) -> Bool { votes.promises[id]?.contains { now_ns < $0.until_ns } == true }

  /// The virtual time at which the member's lease time reaches `end_ns`, if its clock runs at its slowest.
  func latest_ns(leaseTime end_ns: UInt64, at member: SimulatedMember) -> Int64 {
    now_ns + (Int64(end_ns) - Int64(member.clock.readLeaseTime(at: now_ns))) * 1000 / slowestClockPerMille
  }

  /// The same for boot time, which a time daemon can slow down further.
  func latest_ns(bootTime end_ns: UInt64, at member: SimulatedMember) -> Int64 {
    let left_ns = Int64(end_ns) - Int64(member.clock.readBootTime(at: now_ns))
    return now_ns + left_ns * 1_000_000 / (slowestClockPerMille * SimulatedClock.slewsPerMille.lowerBound)
  }

  /// The term of a promise that binds the member now, if one is before `term`.
  private func promisedTerm(before term: UInt64, _ process: SimulatedProcess) -> UInt64? {
    let id = process.node.raft.id
    guard process.node.readStanding.voters.incoming.ids != [id] else { return nil }
    return votes.promises[id]?.first { $0.term < term && now_ns < $0.until_ns }?.term
  }

  /// A response waits for the disk, and so may follow a promise that its request has preceded.
  func noteVoteRequest(_ request: Message, _ process: SimulatedProcess) {
    guard !request.context.isEmpty || promisedTerm(before: .max, process) == nil else { return }
    votes.permitted[[request.to, request.from], default: 0] += 1
  }

  func checkPromises(sent message: Message, _ member: SimulatedMember, _ process: SimulatedProcess) throws {
    guard disaster == nil else { return }
    switch message.type {
    case .vote, .preVote:
      guard !message.context.isEmpty else { break }
      votes.transferTerms.insert(message.term)
      return
    case .voteResponse, .preVoteResponse:
      guard let count = votes.permitted[[member.id, message.to]], count > 0 else {
        throw Violation("\(member) responds to a vote request that has arrived during its promise")
      }
      votes.permitted[[member.id, message.to]] = count - 1
      guard message.type == .voteResponse, !message.reject else { return }
      votes.lastTerms[member.id] = message.term
      if votes.transferTerms.contains(message.term) { return }
    default: return
    }
    guard let broken = promisedTerm(before: message.term, process) else { return }
    throw Violation("\(member) votes in term \(message.term), during its promise to the leader of term \(broken)")
  }

  func checkVoters(ofLeaseHolder holder: SimulatedMember) throws {
    let voters = invariants.membership.voters
    guard voters.count == 1, voters[0] != holder.id else { return }
    throw Violation("\(holder) has a read lease, and \(member(voters[0])) is the only voter")
  }

  /// `until_ns` is in virtual time.
  func checkLease(until_ns: Int64, of leader: SimulatedMember, _ process: SimulatedProcess) throws {
    guard disaster == nil, settings.clocks == .bounded else { return }
    let term = process.node.standing.term
    let bound = process.node.readStanding.voters.voteResult {
      $0 == leader.id || hasPromised($0, in: term, until_ns: until_ns)
    }
    guard bound != .won else { return }
    throw Violation("\(leader) has a read lease in term \(term) that can outlast the promises of its quorum")
  }
}
