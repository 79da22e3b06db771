// The faults of a simulated replica, of its network and of its upstream.
import NeedletailMember
import NeedletailSimulator

extension ReplicaSimulation {
  private func later(_ range_ms: ClosedRange<Int64>, _ action: @escaping (ReplicaSimulation) throws -> Void) {
    after(random.between(range_ms.lowerBound * Self.millisecond...range_ms.upperBound * Self.millisecond), action)
  }

  // MARK: Routine faults

  /// Each ends within 7 s.
  func injectRoutineFault() {
    // A compaction makes the next watch start at the compacted revision. It removes nothing that the replica lacks.
    if random.chance(perMille: 400), let applied = process?.status.applied.load(ordering: .relaxed) {
      compact(to: applied - min(applied, random.next() % 3))
    }
    let member = network.ordered.isEmpty ? 0 : random.pick(network.ordered).member ?? 0
    switch random.below(isRoutine && network.hasForeignURL ? 4 : 6) {
    case 0, 1: impair(member, .frozen, "frozen member", for_ms: 500...7_000)
    case 2: impair(member, .lagging(at: upstream.current.revision), "lagging member", for_ms: 500...7_000)
    case 3: holdElection()
    case 4: restart(member)
    default: for connection in network.ordered where random.chance(perMille: 600) { sendGoAway(on: connection) }
    }
  }

  private func impair(_ member: Int, _ state: SimulatedUpstream.Member, _ name: String, for_ms: ClosedRange<Int64>) {
    note(name, "\(member)")
    upstream.members[member] = state
    later(for_ms) { simulation in
      simulation.upstream.members[member] = .healthy
      simulation.sendEvents()
    }
  }

  private func holdElection() {
    note("election")
    (upstream.outages, upstream.term) = (upstream.outages + 1, upstream.term + 1)
    upstream.termStarts[upstream.term] = upstream.current.revision
    later(100...2_000) { $0.upstream.outages -= 1 }
  }

  /// The member stops listening, sends GOAWAY, finishes its calls and exits.
  private func restart(_ member: Int) {
    note("restart of a member", "\(member)")
    upstream.unlistening.insert(member)
    let connections = network.ordered.filter { $0.member == member }
    for connection in connections { sendGoAway(on: connection) }
    later(300...500) { for connection in connections { $0.reset(connection) } }
    later(1_000...6_000) { $0.upstream.unlistening.remove(member) }
  }

  private func compact(to revision: UInt64) {
    guard !upstream.isRestoreUnchecked else { return }
    note("compaction")
    upstream.compact(to: revision)
  }

  // MARK: Hostile faults

  func injectFault() throws {
    switch random.below(14) {
    case 0: try crash()
    case 1:
      note("partition")
      upstream.isReachable = false
      for connection in network.ordered { connection.isCut = true }
      later(0...12_000) { $0.upstream.isReachable = true }
    case 2:
      note("reset")
      if !network.ordered.isEmpty { reset(random.pick(network.ordered)) }
    case 3, 4: compact(to: upstream.current.revision - min(upstream.current.revision, random.next() % 4))
    case 5:
      note("revocation")
      upstream.isRevoked = true
      later(0...4_000) { $0.upstream.isRevoked = false }
    case 6:
      note("token expiry")
      upstream.token += 1
    case 7: if random.chance(perMille: 500) { restoreBelowProbe() }
    case 8: if restoreAndCatchUp() { cutConnections(resetting: true) }
    case 9: restoreBehindProxy()
    case 10: restoreAndCompact()
    default: injectRoutineFault()
    }
  }

  /// Call while a base copy is incomplete. A proxy sends GOAWAY, and its cluster may then be restored.
  func interruptCopy() {
    guard isHostile, random.chance(perMille: 100) else { return }
    let connections = network.ordered
    for connection in connections { sendGoAway(on: connection) }
    guard random.chance(perMille: 500) else { return }
    upstream.pausedHandshakes += 1
    later(1_700...1_700) { simulation in
      simulation.upstream.pausedHandshakes -= 1
      let waiting = simulation.network.ordered.filter { !$0.isConnected && !$0.isCut }
      guard simulation.restoreAndCatchUp() else { return }
      simulation.cutConnections(resetting: false)
      for connection in waiting { connection.isCut = false }
    }
  }

  /// etcd's gRPC proxy keeps its connections and its watches through an outage. A base copy would not notice.
  private func restoreBehindProxy() {
    upstream.outages += 1
    later(4_000...4_400) { simulation in
      simulation.upstream.outages -= 1
      guard !simulation.upstream.isCopyOpen, simulation.restoreAndCatchUp() else { return }
      simulation.note("restore behind a proxy")
    }
  }

  private func restore(to backup: UInt64) {
    upstream.histories.append(upstream.current.restored(to: backup))
    upstream.horizon = max(upstream.horizon, upstream.current.compacted)
  }

  private func cutConnections(resetting: Bool) {
    // Responses that have arrived already are from before the restore.
    pending.removeAll { if case .response = $0 { true } else { false } }
    for connection in network.all { connection.isCut = true }
    if resetting { for connection in network.ordered { reset(connection) } }
  }

  private func restoreBelowProbe() {
    guard !upstream.isRestoreUnchecked else { return }
    note("restore")
    restore(to: upstream.current.revision - min(upstream.current.revision - 1, random.next() % 15))
    upstream.isRestoreUnnoticed = true
    cutConnections(resetting: true)
  }

  /// The histories differ at a revision whose events both sides have.
  private func restoreAndCatchUp() -> Bool {
    let reached = upstream.current.revision
    guard !upstream.isRestoreUnchecked, !upstream.isRestoreUnnoticed, upstream.hasLeader, upstream.horizon < reached,
      record.restoredBelow == nil
    else { return false }
    note("restore that has caught up")
    restore(to: max(upstream.horizon, reached - min(reached, 1 + random.next() % 15)))
    upstream.isRestoreUnchecked = true
    let goal = reached + random.next() % 3
    while upstream.current.revision < goal { writeDirectly() }
    return true
  }

  /// The restored cluster has caught up, and has compacted the replica's revision. Only the keys differ.
  private func restoreAndCompact() {
    let reached = upstream.current.revision
    guard !upstream.isRestoreUnchecked, !upstream.isRestoreUnnoticed, upstream.hasLeader, reached > 1,
      record.restoredBelow == nil, process?.status.applied.load(ordering: .relaxed) == reached
    else { return }
    note("restore that is compacted")
    restore(to: reached - min(reached - 1, 1 + random.next() % 15))
    // No other write has this key, so the difference lasts.
    upstream.current.commit([(Array("z".utf8), upstream.newValue())])
    let goal = reached + random.next() % 3
    while upstream.current.revision < goal { writeDirectly() }
    upstream.compact(to: reached)
    upstream.isRestoreUnchecked = true
    cutConnections(resetting: true)
  }

  private func crash() throws {
    guard process != nil else { return }
    note("crash")
    let survival = random.pick(SimulatedPageStore.Survival.allCases)
    pages = pages.powerCut(survival, using: &random)
    for connection in network.ordered { close(connection.id) }
    (process, pending) = (nil, [])
    clients.crashed()
    later(0...3_000) { try $0.start() }
  }

  func heal() {
    note("healing")
    (isHostile, upstream.isReachable, upstream.isRevoked) = (false, true, false)
    clients.compacts = false
  }
}
