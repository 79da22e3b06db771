// etcd's answer to a write whose outcome is not known in time: "request timed out". A write that has reached a log may
// still be applied.
import NeedletailMember
import NeedletailMessages
import NeedletailServices
import NeedletailThreads

/// Used by whichever thread has the proposals.
struct RequestTimeout: Sendable {
  private let limit_ns: UInt64
  private let status: NodeStatus
  private let sink: any ReplySink

  init(limit_ms: Int, status: NodeStatus, sink: any ReplySink) {
    limit_ns = UInt64(max(0, limit_ms)) * 1_000_000
    self.status = status
    self.sink = sink
  }

  /// Answers everybody in the list who has waited for too long. Nobody waits for those proposals any more: an answer
  /// comes once.
  func answerOverdue(in list: ProposalList) {
    let now = monotonicNanoseconds()
    var next = list.first
    // In the order in which they came.
    while let proposal = next, proposal.pointee.since_ns + limit_ns <= now {
      answer(proposal)
      next = proposal.pointee.next
    }
  }

  func answerAll(in list: ProposalList) {
    var next = list.first
    while let proposal = next {
      answer(proposal)
      next = proposal.pointee.next
    }
  }

  func answer(_ proposal: UnsafeMutablePointer<Proposal>, _ error: StatusError = .timedOut) {
    guard let address = proposal.pointee.reply else { return }
    proposal.pointee.reply = nil
    status.proposalsFailed.wrappingAdd(1, ordering: .relaxed)
    sink.refuse(address, error)
  }
}

extension StatusError {
  static let leaderFailed = StatusError(
    .unavailable, "etcdserver: request timed out, possibly due to previous leader failure")
  static let connectionLost = StatusError(
    .unavailable, "etcdserver: request timed out, possibly due to connection lost")
}

extension ConsensusThread {
  /// What somebody is told in vain has waited since then: etcd's guess at the reason.
  func unknownOutcome(since_ns: UInt64, _ now: UInt64) -> StatusError {
    let election_ns = options.election_ms * 1_000_000
    if since_ns < elected_ns, since_ns + 2 * election_ns > elected_ns { return .leaderFailed }
    let leader = replica.standing.leader
    guard let network, leader != nobody else { return .timedOut }
    let connected = network.connected(for_ns: now - min(now, since_ns), now_ns: now)
    if leader != identity.memberID { return connected.contains(leader) ? .timedOut : .connectionLost }
    let voters = replica.raft.config.voters.incoming.ids
    return connected.intersection(voters).count > voters.count / 2 ? .timedOut : .connectionLost
  }
}
