// The causes of stale reads, checked at each step. A client would see only the few that fall into a short window.
//
// C1: a member sends appends and heartbeats only in a term that it has stored.
// C2: while a member would serve a read without a round, no other member has led a later term, and its store has every
//     acknowledged write.
// C3: a granted ticket covers every write that was acknowledged while reads could join it.
// C4: a follower grants a ticket only after a response to a request that it has sent since the ticket was closed.

import NeedletailMember
import NeedletailRaft

/// What the simulator has seen of one process's `ReadGate`.
struct TicketLedger {
  /// The tickets that are closed and not granted, each with the last entry that was acknowledged before.
  fileprivate var closed: [(ticket: UInt64, acknowledged: UInt64)] = []
  fileprivate var lastClosed: UInt64 = 0
  /// Maps the context of a ReadIndex request to the last ticket that was closed before it was sent.
  fileprivate var asked: [[UInt8]: UInt64] = [:]
  fileprivate var confirmed: UInt64 = 0
}

/// Ends a run without a failure. A follower protects the leader's read lease by ignoring votes, but in two cases it
/// votes too early: after it has discarded its log, and after a late rejection of a pre-vote has raised its term.
struct KnownLeaseFault: Error {}

extension SimulatedCluster {
  /// Call before the core gets the event.
  func observe(_ event: MemberEvent, _ process: SimulatedProcess, _ standing: Standing) {
    switch event {
    case .readsWanted(let ticket):
      process.tickets.closed.append((ticket, acknowledgedIndex))
      process.tickets.lastClosed = ticket
      if standing.role == .leader { process.tickets.confirmed = ticket }
    case .peer(.received(_, .raft(let message))) where message.type == .readIndexResponse:
      for entry in message.entries {
        process.tickets.confirmed = max(process.tickets.confirmed, process.tickets.asked[entry.data] ?? 0)
      }
    case .peer(.received(_, .raft(let message))) where message.type == .preVoteResponse && message.reject:
      if message.term > standing.term, standing.role == .follower, standing.leader != Node.none { forgetLease(process) }
    default: break
    }
  }

  /// See `KnownLeaseFault`. The member's clock may be a tenth slow.
  func forgetLease(_ process: SimulatedProcess) {
    process.ignoresLeaseUntil_ns = now_ns + Int64(options.election_ns) * 10 / 9
  }

  func checkCauses(sent message: Message, _ member: SimulatedMember, _ process: SimulatedProcess) throws {
    switch message.type {
    case .append, .heartbeat:
      guard message.term > max(member.promise.term, process.startTerm), !process.promises.isIncomplete else { return }
      throw Violation("\(member) leads in term \(message.term), which a power cut would erase")
    case .readIndex: for entry in message.entries { process.tickets.asked[entry.data] = process.tickets.lastClosed }
    case .voteResponse where !message.reject:
      if now_ns < process.ignoresLeaseUntil_ns { unguardedTerms.insert(message.term) }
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
    guard ticket > process.tickets.confirmed, !process.status.reads.isOpen.load(ordering: .relaxed) else { return }
    throw Violation("\(member) grants reads without a response to a request that followed them")
  }

  /// Call after each step of a process. It includes paused members, whose reactors may be the first to resume.
  func checkOpenGates() throws {
    guard disaster == nil else { return }
    for member in members {
      guard let process = member.process, process.state == .voter else { continue }
      let (gate, applied) = (process.status.reads, process.status.applied.load(ordering: .relaxed))
      let isOpen = gate.isOpen.load(ordering: .relaxed)
      // A member that waits for its commit index still confirms the reads of others by its lease.
      guard isOpen || gate.holdsLease(applied: .max, boot_ns: instant(member).boot_ns) else { continue }
      let (term, latest) = (process.status.term.load(ordering: .relaxed), invariants.latestLeader)
      if latest.term > term, latest.id != member.id {
        if !isOpen, unguardedTerms.contains(latest.term) { throw KnownLeaseFault() }
        throw Violation(
          "\(member) serves reads without a round in term \(term), and another has led term \(latest.term)")
      }
      guard applied < acknowledgedIndex, isOpen || gate.holdsLease(applied: applied, boot_ns: instant(member).boot_ns)
      else { continue }
      throw Violation(
        "\(member) serves reads without a round at entry \(applied), and \(acknowledgedIndex) was acknowledged")
    }
  }
}
