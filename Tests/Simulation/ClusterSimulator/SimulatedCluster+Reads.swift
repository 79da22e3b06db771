// The causes of stale reads, checked at each step. A client would see only the few that fall into a short window.
//
// C1: a member sends appends and heartbeats only in a term that it has stored.
// C2: while a member would serve a read without a round, no other member has led a later term, and its store has every
//     entry that any member has applied.
// C3: a granted ticket covers every write that was acknowledged while reads could join it.
// C4: without a lease, a follower grants a ticket only after a response to a request that it has sent since the ticket
//     was closed. For a direct read, it needs such responses without a later term from a quorum of the leader's voters.

import NeedletailMember
import NeedletailRaft

/// What the simulator has seen of one process's `ReadGate`.
struct TicketLedger {
  /// The tickets that are closed and not granted, each with the last entry that was acknowledged before.
  fileprivate var closed: [(ticket: UInt64, acknowledged: UInt64)] = []
  fileprivate var lastClosed: UInt64 = 0
  /// Map the context of a ReadIndex request, and the round of a direct read, to the last ticket that was closed before it
  /// was first sent.
  fileprivate var asked: [[UInt8]: UInt64] = [:]
  private var queried: [UInt64: UInt64] = [:]
  /// The responses to direct reads that cover a ticket which is not confirmed yet.
  private var responses: [(from: NodeID, ticket: UInt64, response: ReadResponse)] = []
  fileprivate var confirmed: UInt64 = 0

  mutating func asked(round: UInt64) { queried[round] = queried[round] ?? lastClosed }

  /// `own` is the process's member.
  fileprivate mutating func take(_ response: ReadResponse, from sender: NodeID, own: (id: NodeID, term: UInt64)) {
    responses.append((sender, queried[response.round] ?? 0, response))
    for (_, ticket, leading) in responses {
      guard let index = leading.index else { continue }
      let supported = index.voters.committedIndex { voter in
        guard voter != own.id else { return own.term <= leading.term ? .max : nil }
        return responses.last { $0.from == voter && $0.response.term <= leading.term }?.ticket
      }
      confirmed = max(confirmed, index.isFinal ? ticket : min(ticket, supported))
    }
    responses.removeAll { [confirmed] in $0.ticket <= confirmed }
  }
}

extension SimulatedCluster {
  /// Call before the core gets the event.
  func observe(_ event: MemberEvent, _ process: SimulatedProcess, _ standing: Standing) {
    switch event {
    case .readsWanted(let ticket, _):
      process.tickets.closed.append((ticket, acknowledgedIndex))
      process.tickets.lastClosed = ticket
      if standing.role == .leader { process.tickets.confirmed = ticket }
    case .peer(.received(_, .raft(let message))) where message.type == .readIndexResponse:
      for entry in message.entries {
        process.tickets.confirmed = max(process.tickets.confirmed, process.tickets.asked[entry.data] ?? 0)
      }
    case .peer(.received(_, .raft(let message))) where message.type == .vote || message.type == .preVote:
      noteVoteRequest(message, process)
    case .peer(.received(let connection, .readResponse(let response))):
      let socket = Int(connection.rawValue)
      if response.index != nil { faults[.directRead] += 1 }
      process.tickets.take(
        response, from: sockets[socket ^ 1].member.id, own: (sockets[socket].member.id, standing.term))
    default: break
    }
  }

  func checkCauses(sent message: Message, _ member: SimulatedMember, _ process: SimulatedProcess) throws {
    switch message.type {
    case .append, .heartbeat:
      guard message.term > max(member.promise.term, process.startTerm), !process.promises.isIncomplete else { return }
      throw Violation("\(member) leads in term \(message.term), which a power cut would erase")
    case .readIndex: for entry in message.entries { process.tickets.asked[entry.data] = process.tickets.lastClosed }
    default: break
    }
  }

  /// Call after each turn, before its effects.
  func noteOwnConfirmation(_ process: SimulatedProcess) {
    if process.node.standing.role == .leader { process.tickets.confirmed = process.tickets.lastClosed }
  }

  func check(granted ticket: UInt64, _ member: SimulatedMember, _ process: SimulatedProcess) throws {
    guard disaster == nil else { return }
    guard ticket <= process.tickets.lastClosed else {
      throw Violation("\(member) grants a ticket that reads can still join")
    }
    let applied = process.status.applied.load(ordering: .relaxed)
    if let needed = process.tickets.closed.last(where: { $0.ticket <= ticket })?.acknowledged, applied < needed {
      throw Violation("\(member) grants reads at entry \(applied), and \(needed) was acknowledged before they arrived")
    }
    process.tickets.closed.removeAll { $0.ticket <= ticket }
    if process.heldFloor != nil { process.tickets.confirmed = max(process.tickets.confirmed, ticket) }
    guard ticket > process.tickets.confirmed, !process.status.isSoleVoter.load(ordering: .relaxed) else { return }
    throw Violation("\(member) grants reads without the responses to a request that followed them")
  }

  /// Call after each step of a process. It includes paused members, whose reactors may be the first to resume.
  func checkOpenGates() throws {
    guard disaster == nil else { return }
    for member in members {
      guard let process = member.process, process.state == .voter || process.state == .learner else { continue }
      let (status, boot_ns) = (process.status, member.clock.readBootTime(at: now_ns))
      let waits = status.readPath(boot_ns: boot_ns) == .round
      // A member that waits for its commit index still confirms the reads of others by its lease.
      guard !waits || status.reads.holdsLease(boot_ns: boot_ns) else { continue }
      if status.reads.holdsLease(boot_ns: boot_ns) { try checkVoters(ofLeaseHolder: member) }
      try checkCommitLimit(for: member)
      let (term, latest) = (status.term.load(ordering: .relaxed), invariants.latestLeader)
      if latest.term > term, latest.id != member.id {
        throw Violation(
          "\(member) serves reads without a round in term \(term), and another has led term \(latest.term)")
      }
      let applied = status.applied.load(ordering: .relaxed)
      guard applied < acknowledgedIndex, !waits else { continue }
      throw Violation(
        "\(member) serves reads without a round at entry \(applied), and \(acknowledgedIndex) was applied")
    }
  }
}
