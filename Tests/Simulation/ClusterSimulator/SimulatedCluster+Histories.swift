// The invariants that hold while several histories of a cluster run at once.
//
// H1: no member exchanges entries, votes or data with a member of another history.
// H2: no member exits because of another history, unless such voters outvote it, it is empty, or it has never had another member.
// H3: a member that has never had another member acknowledges no new write after a member of its former cluster has reached it.
// H4: when the faults end, the history that the operator has kept serves again, and has every write that it has acknowledged.

import NeedletailClient
import NeedletailMember
import NeedletailMessages
import NeedletailRaft
import NeedletailSimulator

extension SimulatedCluster {
  /// Checks H1. A member sends Raft messages and requests only after both sides have accepted the handshake.
  func checkHistories(of message: PeerMessage, from sender: SimulatedSocket, to receiver: SimulatedSocket) throws {
    guard sender.lineage !== receiver.lineage, let own = sender.lineage, let other = receiver.lineage else { return }
    switch message {
    case .raft, .request:
      throw Violation("\(sender.member) of \(own) has sent a \(message.kind) to \(receiver.member) of \(other)")
    case .hello(let hello): noteContact(hello, at: receiver.member)
    default: break
    }
  }

  /// For H3: records that a wiped first member's former cluster has reached it. The contact counts from the next turn,
  /// which receives the hello.
  private func noteContact(_ hello: PeerHello, at member: SimulatedMember) {
    guard let process = member.process, member.isWiped, member.plan.initialMembers.count == 1, hello.to == member.id,
      hello.clusterID == member.plan.identity.clusterID
    else { return }
    process.isContacted = true
  }

  /// Checks H2: a member with data may exit only if its own history has no quorum among the voters that it knows.
  func checkExit(of member: SimulatedMember, _ process: SimulatedProcess, _ why: String) throws {
    if member.isWiped, member.plan.initialMembers.count > 1 { return }
    let table = process.status.members.table
    let known = table.records.isEmpty ? member.directory?.history?.members ?? [] : table.records
    let voters = known.filter { !$0.member.isLearner && !table.config.learners.contains($0.member.id) }
    let own = voters.count { voter in
      members.contains {
        voter.member.peerURLs == [$0.url] && $0.lineage === member.lineage && $0.lineageSince_ns <= process.started_ns
      }
    }
    guard own > voters.count / 2 else { return faults[.outvoted] += 1 }
    throw Violation("\(member) exits although its own history has a quorum: \(why)")
  }

  func checkCommitted(_ run: AppliedRun, at member: SimulatedMember, of lineage: Lineage) throws {
    for entry in run.entries { _ = try lineage.invariants.check(committed: entry, at: member.id) }
  }

  // MARK: Writes

  func writeAnywhere() throws {
    let member = isHostile ? random.pick(members) : machines(of: disaster?.current).randomElement(using: &random)
    guard let member, member.isAwake, let lineage = member.lineage else { return }
    let key = Array("write \(requests.count)".utf8)
    let request = SimulatedRequest(ClusterCommand(id: 0, key: key, kind: .put(value: [1])))
    request.onResponse = { [wasContacted = member.wasContacted, isLate = phase == .quiet] response in
      guard response.error == nil else { return }
      guard !wasContacted else { throw Violation("\(member) serves an empty store after its cluster has reached it") }
      lineage.acknowledged.append(key)
      if isLate { member.hasServed.write = true }
    }
    try send(request, to: member)
  }

  // MARK: The end

  /// Ends all faults, and checks H4. The deadline allows for a failed snapshot transfer, which is repeated after up to
  /// 6 s.
  func healDisasters() throws {
    note("the operator has finished")
    phase = .quiet
    network.heal()
    let (lineage, count) = (disaster?.current, disaster?.current.acknowledged.count ?? 0)
    for member in members {
      try repair(member)
      member.hasServed.write = false
    }
    let deadline_ns = now_ns + 15_000_000_000
    while let why = try unrecovered(keeping: disaster?.current === lineage ? count : 0) {
      guard now_ns < deadline_ns else { throw Violation("after the operator has finished, \(why)") }
      let next_ns = now_ns + 10_000_000
      while now_ns < next_ns { try step() }
    }
  }

  /// Why the current history has not recovered yet, or nil. Throws if a voter lacks one of the first `count`
  /// acknowledged writes, which are those from before the faults ended.
  private func unrecovered(keeping count: Int) throws -> String? {
    guard let lineage = disaster?.current else { return nil }
    let machines = machines(of: lineage)
    guard let voters = leader(among: machines)?.process?.status.members.table.config.voters else {
      return "\(lineage) has no leader"
    }
    let present = machines.filter { voters.contains($0.id) }
    if let waiting = present.first(where: { !$0.hasServed.write }) { return "\(waiting) serves no writes" }
    for member in present {
      guard let tree = member.process?.tree else { return "\(member) is down" }
      for key in lineage.acknowledged.prefix(count) where try !tree.contains(key) {
        throw Violation("\(member) lacks a write that \(lineage) has acknowledged")
      }
    }
    return nil
  }
}
