// The consensus thread of a process: one turn of the core, its effects, and the checks that follow each turn.

import NeedletailMember
import NeedletailMessages
import NeedletailRaft
import NeedletailSimulator
import NeedletailSystem
import NeedletailWAL

extension SimulatedCluster {
  func turn(_ member: SimulatedMember, _ process: SimulatedProcess) throws {
    let (events, proven) = (process.peerEvents, process.node.log.durableEnd)
    (process.turnAt_ns, process.signals.isWoken, process.peerEvents) = (.max, false, [])
    let role = process.node.standing.role
    process.runner.turn(events) { instant(member) }
    noteOwnConfirmation(process)
    followWrites(member, process, proven: proven)
    try checkRaft(member, process)
    guard try performEffects(member, process) else { return stop(member, powerCut: random.chance(perMille: 600)) }
    if process.isContacted { member.wasContacted = true }
    if process.exit == nil {
      process.runner.core.checkInvariants()
      try checkLeaseTable(member, process)
      noteMoments(member, process, after: role)
    }
    process.deadline_ns = process.runner.finishTurn()
    process.spins = process.deadline_ns ?? .max <= process.signals.now_ns ? process.spins + 1 : 0
    guard process.spins < 200 else { throw Violation("\(member) keeps taking turns without waiting") }
    if settings.clocks == .unbounded, isHostile {
      // The worst case for read leases: the leader's clock is slow.
      member.clock.setRate(perMille: process.node.standing.role == .leader ? 160 : 1000, at: now_ns)
    }
  }

  private func followWrites(_ member: SimulatedMember, _ process: SimulatedProcess, proven: LogPosition) {
    let node = process.node
    let isFull = process.runner.core.isLogFull
    guard process.promises.follow(node, isLogFull: isFull, proven: proven, member) else { return }
    if node.log.groupsInFlight > 1 { faults[.overlappingWrite] += 1 }
    guard process.losesPowerInWrite, node.entries.lastIndex >= node.entries.firstIndex,
      let last = try? node.entries.entries(node.entries.lastIndex..<node.entries.lastIndex + 1, encodedSizeMax: .max)
    else { return }
    // Choose a write of several sectors, so that it can tear.
    if last.contains(where: { $0.data.count > 600 }) { process.effectsLeft = 0 }
  }

  private func checkRaft(_ member: SimulatedMember, _ process: SimulatedProcess) throws {
    let node = process.node
    if node.standing.role == .leader {
      try self[invariantsOf: member].check(leader: member.id, term: node.standing.term)
    }
    faults[.entryFromDisk] += node.entriesRead - process.entriesRead
    process.entriesRead = node.entriesRead
    noteRefetched(member, process)
    let applied = process.apply.applier.members.config
    guard !node.isInstalling, !process.runner.core.hasExited, ConfigState(node.raft.config) != applied else { return }
    throw Violation("\(member) uses the configuration \(node.raft.config), and has applied \(applied)")
  }

  /// Returns false if the process crashes between two effects.
  private func performEffects(_ member: SimulatedMember, _ process: SimulatedProcess) throws -> Bool {
    let host = SimulatedHost(cluster: self, member: member, process: process)
    var effects = process.runner.effects.list[...]
    defer { for case .storage(.apply(var list, _)) in effects { list.freeAll() } }
    while let effect = effects.first {
      guard process.effectsLeft > 0 else {
        try deliverResponses(member, process)
        faults[.crashBetweenEffects] += 1
        return false
      }
      process.effectsLeft -= 1
      hash.add(UInt64(coverage.add(effect)))
      try check(effect, member, process)
      if case .publish(let view) = effect, view.state != process.state {
        coverage.add(from: process.state, to: view.state)
        note("\(member) is \(view.state)")
        process.state = view.state
      }
      process.runner.perform(effects.removeFirst(), on: host)
      if exchange(&process.appliesInline, with: false) { try applyInline(member, process) }
    }
    return true
  }

  private subscript(invariantsOf member: SimulatedMember) -> ClusterInvariants {
    _read { yield member.lineage?.invariants ?? invariants }
    _modify { if let lineage = member.lineage { yield &lineage.invariants } else { yield &invariants } }
  }

  /// Call before the effect is performed.
  private func check(_ effect: MemberEffect, _ member: SimulatedMember, _ process: SimulatedProcess) throws {
    switch effect {
    case .peer(.send(_, .raft(let message))): try check(sent: message, member, process)
    case .peer(.send(_, .readQuery(let round))): process.tickets.asked(round: round)
    case .peer(.send(_, .leaseOffer)) where process.readLeases == .none,
      .peer(.send(_, .leaseReply)) where process.readLeases == .none:
      throw Violation("\(member) sends a frame of a read lease without the flag")
    case .peer(.send(_, .leaseReply(let reply))):
      try checkFloor(before: reply, of: member)
      try promised(reply, by: member)
    case .peer(.send(let connection, .leaseOffer(let offer))):
      try offered(offer, to: sockets[Int(connection.rawValue) ^ 1].member, by: member)
    case .record(.readLeaseExpired): faults[.expiredGrant] += 1
    case .grantReads(let ticket): try check(granted: ticket, member, process)
    case .publish(let view): try check(view, of: member, process)
    default: break
    }
  }

  private func check(sent message: Message, _ member: SimulatedMember, _ process: SimulatedProcess) throws {
    try self[invariantsOf: member].check(sent: message)
    try checkAbstention(of: member, sending: message)
    try checkCauses(sent: message, member, process)
    try checkPromises(sent: message, member, process)
    try checkRecall(before: message, member, process)
    guard message.type == .propose else { return }
    for case .request(let number) in message.entries.map(AppliedRun.Subject.init)
    where process.signals.now_ns >= requests[number].deadline_ns {
      throw Violation("request \(number) was sent to the leader after its deadline")
    }
  }
}

/// The devices and threads that a simulated process gives its core.
private struct SimulatedHost: MemberHost {
  let cluster: SimulatedCluster
  let member: SimulatedMember
  let process: SimulatedProcess

  func perform(_ effect: PeerEffect) { cluster.perform(effect, member, process) }

  func perform(_ effect: StorageEffect) {
    switch effect {
    case .apply(let list, let mayBlock): cluster.hand(list, mayBlock: mayBlock, member, process)
    case .checkpoint: cluster.checkpointSoon(member, process)
    case .writeChunk(let transfer, let chunk): cluster.write(chunk, of: transfer, member, process)
    case .verify(let transfer): cluster.verify(transfer, member, process)
    case .install:
      process.transfers.isInstalling = true
      cluster.applySoon(member, process)
    case .saveHistory(let history): cluster.save(history, member)
    case .discard: process.transfers.file = nil
    }
  }

  func serve(_ work: ServiceWork) {
    process.work.append(work)
    cluster.wakeReactor(member, process)
  }

  func grantReads(ticket: UInt64) {
    if !process.status.reads.grant(ticket, reactors: 1).isEmpty { cluster.wakeReactor(member, process) }
  }

  func log(_ record: LogRecord) { cluster.note(record, of: member) }

  func resigned() { cluster.schedule(.stop, member, after: 0) }

  func exit(_ exit: MemberExit) { process.exit = exit }
}
