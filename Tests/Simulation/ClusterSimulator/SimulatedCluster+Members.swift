// An operator who changes the membership through the API, starts the added machines, and replaces members that have
// lost their WAL. A machine's name is never reused for another disk.

import NeedletailMember
import NeedletailMessages
import NeedletailRaft
import NeedletailSimulator

extension SimulatedCluster {
  private static let membersMax = 7

  /// A random member of the current membership.
  func pickMember(_ random: inout SimulatedRandom) -> SimulatedMember? {
    let ids = invariants.membership.everybody
    return ids.isEmpty ? nil : member(random.pick(ids))
  }

  /// The leader with the highest term among the members that are running and not paused.
  func leader(among machines: [SimulatedMember]? = nil) -> SimulatedMember? {
    (machines ?? members).filter { $0.isAwake && $0.process?.node.standing.role == .leader }
      .max { ($0.process?.node.standing.term ?? 0) < ($1.process?.node.standing.term ?? 0) }
  }

  /// Called when a member has applied a membership change.
  func membersChanged(_ table: MemberTable, at index: UInt64, _ applier: SimulatedMember) throws {
    guard let before = try invariants.check(membership: table.config, from: index, at: applier.id) else { return }
    let state = table.config
    hash.add(state.bytes)
    let all = members.filter { machine in table.members.contains { $0.peerURLs == [machine.url] } }
    for added in table.members where !before.everybody.contains(added.id) {
      guard let machine = all.first(where: { added.peerURLs == [$0.url] }) else { continue }
      faults[added.isLearner ? .learnerAdded : .voterAdded] += 1
      machine.join(as: added.id, all)
      machine.enforcedIndex = index
      queue.add(.restart(machine, life: machine.life), after: random.between(1_000_000...300_000_000))
    }
    faults[.promotion] += before.learners.count(where: state.voters.contains)
    for gone in before.everybody.filter({ !state.everybody.contains($0) }).map(member) { removed(gone, state) }
    note("as of \(index), the voters are \(state.voters.map(member)), and the learners \(state.learners.map(member))")
  }

  private func removed(_ member: SimulatedMember, _ state: ConfigState) {
    faults[.removal] += 1
    if member.process?.node.standing.role == .leader {
      faults[state.voters.count == 1 ? .lastPeerRemoval : .leaderRemoval] += 1
    }
    if member.condition == .withoutLog { faults[.memberReplaced] += 1 }
    // The operator shuts down members that are damaged or never started, and some others. The rest must exit by
    // themselves.
    guard member.condition != .sound || member.directory == nil || random.chance(perMille: 300) else { return }
    queue.add(.retire(member), after: random.between(50_000_000...600_000_000))
  }

  /// A careful operator shuts a removed member down only when a quorum of the others knows that it is removed.
  func retire(_ member: SimulatedMember) {
    guard member.condition != .retired else { return }
    let isKnown = invariants.membership.hasQuorum {
      self.member($0).process?.status.members.table.removed.contains(member.id) == true
    }
    guard isKnown else { return queue.add(.retire(member), after: 50_000_000) }
    member.condition = .retired
    if member.process != nil { stop(member, powerCut: true) }
  }

  // MARK: Requests

  private func change(_ rpc: RPC, _ body: some ProtoEncodable, _ random: inout SimulatedRandom) throws {
    guard let endpoint = pickMember(&random), endpoint.isAwake else { return }
    let request = SimulatedRequest(rpc, body)
    openChanges += 1
    request.onResponse = { [unowned self] response in
      note("\(rpc.name) at \(endpoint): \(response.error?.message ?? "done")")
      // The change stays open after an error that leaves its outcome unknown, because it may still take effect.
      let isSettled =
        response.error.map {
          $0.code != .unavailable && $0.code != .cancelled || $0.message.hasSuffix("unhealthy cluster")
        } ?? true
      if isSettled { openChanges -= 1 }
    }
    try send(request, to: endpoint)
  }

  /// Every 100 ms, releases idle snapshots, uses leases, and requests the removal of a member that has lost its WAL.
  func operate() throws {
    queue.add(.operate, after: 100_000_000)
    for process in members.compactMap(\.process) { releaseIdleSnapshots(process) }
    try exerciseLeases()
    guard let lost = invariants.membership.everybody.first(where: { member($0).condition == .withoutLog }) else {
      return
    }
    var random = random.fork()
    try change(.memberRemove, MemberUpdateRequest(id: lost), &random)
  }

  /// Requests a random membership change.
  func reconfigure(_ random: inout SimulatedRandom) throws {
    let state = invariants.membership
    guard !members.contains(where: { ($0.isLogDamaged || $0.isTreeDamaged) && $0.condition != .retired }) else {
      return
    }
    let kind = random.below(10)
    if kind < 6, let learner = state.learners.first {
      return try change(kind == 0 ? .memberRemove : .memberPromote, MemberUpdateRequest(id: learner), &random)
    }
    guard kind >= 5, state.voters.count > 1 else { return try add(isLearner: kind % 2 == 0, &random) }
    // Remove the leader more often than other members.
    let leaving = random.chance(perMille: 400) ? leader()?.id : nil
    try change(.memberRemove, MemberUpdateRequest(id: leaving ?? random.pick(state.voters)), &random)
  }

  /// Adds a member as soon as there is a leader.
  func growOnceElected() {
    later(2_000_000) { cluster in
      guard cluster.isHostile else { return }
      guard cluster.leader() != nil else { return cluster.growOnceElected() }
      var random = cluster.random.fork()
      try cluster.add(isLearner: random.chance(perMille: 500), &random)
    }
  }

  private func add(isLearner: Bool, _ random: inout SimulatedRandom) throws {
    guard invariants.membership.everybody.count < Self.membersMax else { return }
    members.append(SimulatedMember(members.count + 1))
    var request = MemberAddRequest()
    (request.peerURLs, request.isLearner) = ([members[members.count - 1].url], isLearner)
    try change(.memberAdd, request, &random)
  }

  func moveLeader(_ random: inout SimulatedRandom) throws {
    guard let endpoint = random.chance(perMille: 900) ? leader() : pickMember(&random), endpoint.isAwake,
      let target = pickMember(&random)
    else { return }
    faults[.transfer] += 1
    note("\(endpoint) is asked to transfer leadership to \(target)")
    try send(SimulatedRequest(.moveLeader, MemberUpdateRequest(id: target.id)), to: endpoint)
  }
}
