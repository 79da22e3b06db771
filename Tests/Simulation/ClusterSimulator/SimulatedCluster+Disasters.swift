// The operator as a source of faults: wiped directories, lost databases, restores and forced clusters, while the
// members of earlier histories keep running. This phase follows a healed run, because the clients' oracles know only
// one history. `+Histories` has the checks.

import Glibc
import NeedletailMember
import NeedletailMessages
import NeedletailRaft
import NeedletailSimulator

extension SimulatedCluster {
  private enum Procedure: CaseIterable { case wipe, wipeQuorum, loseDatabase, wipeAndLoseDatabase, force, restore }

  func runDisasters() throws {
    note("the operator begins")
    let first = Lineage("the first history")
    for member in members {
      if invariants.membership.everybody.contains(member.id) { member.lineage = first } else { shutDown(member) }
    }
    disaster = Disaster(current: first, initialMembers: Array(members.prefix(profile.initialMembers)))
    phase = .hostile
    repeatStep(every: 5_000_000...40_000_000) { try $0.writeAnywhere() }
    repeatStep(every: 50_000_000...100_000_000) { try $0.tendClusters() }
    repeatStep(every: 100_000_000...500_000_000) { try $0.disturb() }
    repeatStep(every: 20_000_000...200_000_000) { try $0.beginProcedure() }
    let end_ns = now_ns + Int64(settings.seconds * 0.75e9)
    while now_ns < end_ns || disaster?.pendingSteps != 0 {
      if now_ns >= end_ns { phase = .healing }
      try step()
    }
    try healDisasters()
  }

  private func repeatStep(every pause_ns: ClosedRange<Int64>, _ body: @escaping (SimulatedCluster) throws -> Void) {
    queue.add(
      .operatorStep { cluster in
        try body(cluster)
        cluster.repeatStep(every: pause_ns, body)
      }, after: random.between(pause_ns))
  }

  private func later(_ delay_ns: ClosedRange<Int64>, _ body: @escaping (SimulatedCluster) throws -> Void) {
    disaster?.pendingSteps += 1
    queue.add(
      .operatorStep { cluster in
        cluster.disaster?.pendingSteps -= 1
        try body(cluster)
      }, after: random.between(delay_ns))
  }

  func machines(of lineage: Lineage?) -> [SimulatedMember] {
    members.filter { $0.lineage === lineage && $0.condition == .sound }
  }

  /// Ordinary faults continue, except those that corrupt a disk.
  private func disturb() throws {
    guard isHostile else { return }
    var random = random.fork()
    let fault = random.pick([Fault.powerCut, .kill, .crashBetweenEffects, .pause, .partition, .reset, .gracefulStop])
    try inject(fault, at: random.pick(members), &random)
  }

  // MARK: Procedures

  /// The members of the current history, if all are running and know its ID and each other's disks.
  private var protectedMembers: [SimulatedMember]? {
    let machines = machines(of: disaster?.current)
    guard let table = leader(among: machines)?.process?.status.members.table else { return nil }
    let started = table.records.filter { $0.diskID != 0 || table.config.voters.contains($0.member.id) }
    let present = machines.filter { machine in started.contains { $0.member.id == machine.id } }
    let isProtected = present.allSatisfy { machine in
      guard let history = machine.directory?.history, let status = machine.process?.status else { return false }
      return history.id != 0 && !machine.isGivenUp && status.members.table.records == table.records
        && !status.state.isCatchingUp
        && (table.records.count == 1 || history.members.map(\.diskID) == table.records.map(\.diskID))
    }
    return isProtected && present.count == started.count ? present : nil
  }

  private func beginProcedure() throws {
    guard isHostile, disaster?.pendingSteps == 0, let present = protectedMembers else { return }
    let voters = present.filter { $0.process?.status.state == .voter }.shuffled(using: &random)
    guard let voter = voters.first else { return }
    let first = voters.first { $0.plan.initialMembers.count == 1 }
    // A cluster that has grown from one member is rare, so prefer to wipe its first member.
    switch first != nil && random.chance(perMille: 600) ? .wipe : random.pick(Procedure.allCases) {
    case .wipe where voters.count >= 3: wipe([first ?? voter])
    case .wipe where voters.count == 2:
      wipe([first ?? voter])
      later(300_000_000...600_000_000) { $0.forceNow(voters[voters[0].isWiped ? 1 : 0]) }
    case .wipeQuorum: try wipeQuorum(of: voters.filter { !$0.plan.joins }, among: present)
    case .loseDatabase where present.count >= 2:
      try loseDatabase(voter, sources: present.filter { $0 !== voter })
      if voters.count >= 3 { try disturbRescue(of: voter, among: present) }
    case .wipeAndLoseDatabase where voters.count >= 3:
      wipe([voters[1]])
      try loseDatabase(voter, sources: Array(voters[2...]))
    case .force: try force(voter)
    case .restore: try restore(from: voter, present)
    default: try addLearner(to: disaster?.current)
    }
  }

  /// Restarts the members with empty disks and their original flags. Members that were wiped earlier are shut down,
  /// because their survivors may be gone.
  private func wipe(_ wiped: [SimulatedMember]) {
    shutDownWiped()
    note("the operator wipes \(wiped)")
    let lineage = disaster?.newLineage("wiped")
    for member in wiped {
      replaceDisks(of: member, lineage)
      member.isWiped = true
      faults[member.plan.initialMembers.count == 1 ? .wipedFirstMember : .wipedDisk] += 1
    }
  }

  private func shutDownWiped() { for member in members where member.isWiped { shutDown(member) } }

  /// Wipes a quorum of the initial members, if another one survives. Often the survivors respond late. When the wiped
  /// members have had time for an election, the operator follows the advice in their error.
  private func wipeQuorum(of initial: [SimulatedMember], among present: [SimulatedMember]) throws {
    guard let kept = initial.last else { return }
    let wiped = Array(initial.prefix(kept.plan.initialMembers.count / 2 + 1))
    guard wiped.count < initial.count else { return }
    wipe(wiped)
    faults[.wipedQuorum] += 1
    let survivors = present.filter { !$0.isWiped }
    var random = random.fork()
    for member in wiped {
      member.survivors = survivors.map(\.number)
      queue.add(.restart(member, life: member.life), after: random.between(1_000_000...100_000_000))
    }
    for survivor in survivors where random.chance(perMille: 600) {
      try inject(random.pick([Fault.pause, .kill]), at: survivor, &random)
    }
    later(700_000_000...900_000_000) { cluster in
      cluster.shutDownWiped()
      cluster.forceNow(kept)
    }
  }

  private func loseDatabase(_ member: SimulatedMember, sources: [SimulatedMember]) throws {
    guard let directory = member.directory else { return }
    stop(member, powerCut: random.chance(perMille: 500))
    let needed = try logOpener(member, directory).firstContinuedIndex()
    guard sources.contains(where: { $0.promise.applied >= max(needed, 1) }) else { return }
    note("the operator removes the database of \(member)")
    member.loseDatabase()
    faults[.lostDatabase] += 1
  }

  /// Sometimes makes the member's log fail as it starts, or has the operator remove the member.
  private func disturbRescue(of member: SimulatedMember, among present: [SimulatedMember]) throws {
    if random.chance(perMille: 150) {
      failLog(of: member, within: 30)
    } else if random.chance(perMille: 200), let leader = leader(among: present) {
      note("the operator removes \(member)")
      member.isGivenUp = true
      try send(SimulatedRequest(.memberRemove, MemberUpdateRequest(id: member.id)), to: leader)
    }
  }

  /// Sometimes makes the log fail after the start. A rescuing member rarely writes, so the fault is in the next write.
  func disturbLog(ofRescuing member: SimulatedMember) {
    if disaster != nil, isHostile, random.chance(perMille: 150) { failLog(of: member, within: 1) }
  }

  private func failLog(of member: SimulatedMember, within operations: Int) {
    member.log.faults[member.log.operations + 1 + random.below(operations)] = .error(EIO)
    faults[.logError] += 1
  }

  /// Forces a new cluster on `survivor`. Often it is first partitioned while the others add a member.
  private func force(_ survivor: SimulatedMember) throws {
    let old = survivor.lineage
    guard random.chance(perMille: 700) else { return forceNow(survivor) }
    network.partition([survivor.number], from: members.map(\.number).filter { $0 != survivor.number }, isOneWay: false)
    later(0...300_000_000) { cluster in
      try cluster.addLearner(to: old)
      cluster.network.partition([survivor.number], from: [cluster.members.count], isOneWay: false)
    }
    later(600_000_000...900_000_000) { cluster in
      cluster.forceNow(survivor)
      cluster.later(0...400_000_000) { $0.network.heal() }
    }
  }

  private func forceNow(_ survivor: SimulatedMember) {
    note("the operator forces a new cluster on \(survivor)")
    stop(survivor, powerCut: random.chance(perMille: 500))
    guard let lineage = disaster?.newLineage("forced") else { return }
    (survivor.lineage, survivor.lineageSince_ns, survivor.isForced) = (lineage, now_ns, true)
    disaster?.current = lineage
    faults[.forcedCluster] += 1
    later(400_000_000...500_000_000) { try $0.addLearner(to: lineage) }
  }

  /// Restores the machines one at a time. Sometimes the operator leaves out a minority.
  private func restore(from source: SimulatedMember, _ present: [SimulatedMember]) throws {
    if disaster?.snapshot == nil || random.chance(perMille: 500) {
      do {
        let image = try source.process?.tree.image()
        disaster?.snapshot = image
      } catch {
        // A snapshot reads every page, so it can be the first to meet an earlier corruption.
        guard source.isTreeDamaged, isCorruption(error) else { throw error }
        return note("the operator cannot save a snapshot of \(source): \(error)")
      }
    }
    guard let image = disaster?.snapshot, let initialMembers = disaster?.initialMembers,
      let lineage = disaster?.newLineage("restored")
    else { return }
    let all = random.chance(perMille: 800) ? initialMembers : present
    let token = random.chance(perMille: 800) ? ClusterPlan().token : lineage.description
    let forgotten = random.chance(perMille: 500) ? (all.count - 1) / 2 : 0
    note("the operator restores \(all), except \(forgotten), with the token \(token)")
    disaster?.current = lineage
    faults[.restoredCluster] += 1
    for member in all.shuffled(using: &random).dropFirst(forgotten) {
      later(0...random.pick([0, 300_000_000])) { try $0.restore(member, from: image, all, token, lineage) }
    }
  }

  private func restore(
    _ member: SimulatedMember, from image: StoreImage, _ all: [SimulatedMember], _ token: String, _ lineage: Lineage
  ) throws {
    replaceDisks(of: member, lineage)
    member.found(with: all, token: token)
    let directory = SimulatedDirectory(member.plan.identity, &random)
    member.pages = try TreeStack.pages(restoring: image, directory.identityFile)
    directory.markRestored()
    member.directory = directory
  }

  private func replaceDisks(of member: SimulatedMember, _ lineage: Lineage?) {
    stop(member, powerCut: true)
    member.replaceDisks()
    (member.lineage, member.lineageSince_ns, member.condition) = (lineage, now_ns, .sound)
  }

  func shutDown(_ member: SimulatedMember) {
    (member.condition, member.isWiped) = (.retired, false)
    stop(member, powerCut: true)
  }

  // MARK: Growth

  private func addLearner(to lineage: Lineage?) throws {
    guard let leader = leader(among: machines(of: lineage)), members.count < 16 else { return }
    let machine = SimulatedMember(members.count + 1)
    members.append(machine)
    var add = MemberAddRequest()
    (add.peerURLs, add.isLearner) = ([machine.url], true)
    let request = SimulatedRequest(.memberAdd, add)
    request.onResponse = { [unowned self] response in
      guard let result = try? response.get().withUnsafeBytes({ try MemberResponse($0) }), let added = result.added
      else {
        return
      }
      note("\(machine) joins \(lineage as Any)")
      machine.join(as: added.id, members.filter { other in result.members.contains { $0.peerURLs == [other.url] } })
      machine.lineage = lineage
      queue.add(.restart(machine, life: machine.life), after: random.between(1_000_000...50_000_000))
    }
    try send(request, to: leader)
  }

  /// Promotes learners. Forces a new cluster on a restored member that old members have stopped, as its error advises.
  private func tendClusters() throws {
    for leader in members where leader.isAwake && leader.process?.node.standing.role == .leader && isHostile {
      guard let learner = leader.process?.status.members.table.config.learners.first else { continue }
      try send(SimulatedRequest(.memberPromote, MemberUpdateRequest(id: learner)), to: leader)
    }
    for member in machines(of: disaster?.current) where member.directory?.history?.isSuperseded == true {
      if !member.isForced { forceNow(member) }
    }
  }
}
