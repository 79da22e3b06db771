// The read leases of followers and learners. C2 is the property that matters. These checks find the causes of a violation,
// which would otherwise need several more faults to show.
//
// G1: a grant ends before the promises of a quorum and of its holder do, and its floor covers the commit index.
// G2: a holder's lease ends before the leader stops waiting for it, even if the holder's clock runs at its slowest.
// G3: while a member holds a lease, its leader may commit nothing beyond the floor that its reactors know.
// G4: no member holds a lease when its leader sends TimeoutNow or proposes a membership change.

import NeedletailMember
import NeedletailRaft

extension SimulatedCluster {
  /// Call before the offer is sent.
  func offered(_ offer: LeaseOffer, to holder: SimulatedMember, by leader: SimulatedMember) throws {
    guard disaster == nil, settings.clocks == .bounded, offer.grant != nil, let process = leader.process else { return }
    let (term, end_ns) = (offer.head.term, process.runner.core.grantEnd_ns(of: holder.id))
    guard offer.head.floor >= process.node.standing.committed else {
      throw Violation("\(leader) grants a read lease with a floor below its commit index")
    }
    try checkLease(until_ns: latest_ns(leaseTime: end_ns, at: leader), of: leader, process)
    guard hasPromised(holder.id, in: term, until_ns: latest_ns(leaseTime: end_ns, at: leader)) else {
      throw Violation("\(leader) would wait for \(holder) after that member's promise has ended")
    }
    let until_ns = now_ns + Int64(end_ns) - Int64(leader.clock.readLeaseTime(at: now_ns))
    holder.awaitedUntil_ns = max(holder.awaitedUntil_ns, until_ns)
    record(promiseOf: leader.id, in: term, until_ns: until_ns)
  }

  /// Call before the view is published.
  func check(_ view: MemberView, of member: SimulatedMember, _ process: SimulatedProcess) throws {
    process.heldFloor = nil
    guard view.leaseEnd_ns != 0, view.leaseEnd_ns != .max else { return }
    let until_ns = latest_ns(bootTime: view.leaseEnd_ns, at: member)
    guard process.node.standing.role != .leader else { return try checkLease(until_ns: until_ns, of: member, process) }
    process.heldFloor = view.leaseFloor
    guard disaster == nil, settings.clocks == .bounded, until_ns > member.awaitedUntil_ns
    else { return }
    throw Violation("\(member) has a read lease that can outlast its leader's wait")
  }

  /// Nil unless the member holds a lease that the leader of `term` has granted.
  private func heldFloor(of member: SimulatedMember, in term: UInt64) -> UInt64? {
    guard let process = member.process, let floor = process.heldFloor,
      process.status.term.load(ordering: .relaxed) == term,
      process.status.reads.holdsLease(boot_ns: member.clock.readBootTime(at: now_ns))
    else { return nil }
    return floor
  }

  func checkFloor(before reply: LeaseReply, of member: SimulatedMember) throws {
    guard let floor = heldFloor(of: member, in: reply.offer.term), floor < reply.offer.floor else { return }
    throw Violation("\(member) echoes the floor \(reply.offer.floor), and its reactors know only \(floor)")
  }

  func checkCommitLimit(for holder: SimulatedMember) throws {
    let (id, term) = invariants.latestLeader
    guard settings.clocks == .bounded, let floor = heldFloor(of: holder, in: term), let node = member(id).process?.node,
      node.standing.role == .leader, node.standing.term == term, node.raft.commitLimit ?? .max > floor
    else { return }
    throw Violation("\(member(id)) may commit beyond \(floor), the floor of the read lease of \(holder)")
  }

  func checkRecall(before message: Message, _ leader: SimulatedMember, _ process: SimulatedProcess) throws {
    let isChange =
      message.type == .append
      && message.entries.contains { $0.isConfigChange && $0.index > process.node.standing.committed }
    guard disaster == nil, settings.clocks == .bounded, isChange || message.type == .timeoutNow,
      let holder = members.first(where: { heldFloor(of: $0, in: message.term) != nil })
    else { return }
    throw Violation("\(leader) begins a \(isChange ? "membership change" : "transfer"), and \(holder) has a read lease")
  }
}
