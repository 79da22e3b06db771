// Starts and stops processes, and schedules their threads.

import NeedletailBackend
import NeedletailMVCC
import NeedletailMember
import NeedletailRaft
import NeedletailSimulator
import NeedletailWAL

extension SimulatedCluster {
  func instant(_ member: SimulatedMember) -> Instant {
    let local_ns = member.clock.read(at: now_ns)
    return Instant(monotonic_ns: local_ns, boot_ns: local_ns + 5_000_000_000, wall_s: Int(now_ns / 1_000_000_000))
  }

  func schedule(_ event: SimulatedProcess.Event, _ member: SimulatedMember, after delay_ns: Int64) {
    queue.add(.process(member, life: member.life, event), after: delay_ns)
  }

  func note(_ record: LogRecord, of member: SimulatedMember) {
    guard record.level != .debug else { return }
    note("\(member): \(record.message)" + record.fields.map { " \($0.key)=\($0.value)" }.joined())
  }

  // MARK: Starts

  func restart(_ member: SimulatedMember) throws {
    guard member.process == nil else { return }
    switch member.condition {
    case .sound: try start(member)
    case .withoutTree: try replaceTree(of: member)
    case .spare, .withoutLog, .retired: break
    }
  }

  /// `joined`: what a probe has found out.
  func start(_ member: SimulatedMember, joined: StoreIdentity? = nil) throws {
    member.life += 1
    var plan = member.plan
    plan.joined = joined
    if member.directory == nil {
      guard !plan.joins || joined != nil else { return probeCluster(for: member) }
      member.directory = SimulatedDirectory(plan.identity, &random)
      interruptFirstStart(member)
    } else if member.directory?.identityFile.parts == .all, random.chance(perMille: 300) {
      // A complete directory needs no bootstrap flags.
      (plan.founders, plan.joins) = ([], false)
    }
    do { try recover(member, plan) } catch {
      note("\(member) can't start: \(error)")
      // A device that fails during a start is a fault like another; what it has left must open next time.
      if isDeviceFault(error) { return stop(member, powerCut: random.chance(perMille: 500)) }
      guard notice(error, at: member) else { throw error as? Violation ?? Violation("\(member) can't start: \(error)") }
    }
    try guarded(member) { _ in }
  }

  private func recover(_ member: SimulatedMember, _ plan: ClusterPlan) throws {
    guard let directory = member.directory else { return }
    // Writes that are in flight at once complete in any order.
    var order = random.fork()
    member.log.chooseCompletion = { order.below($0) }
    member.log.isEager = { [unowned member] in
      guard let process = member.process, process.writes.completed > 0 else { return false }
      process.writes.completed -= 1
      return true
    }
    let tree = try TreeStack(member.pages, directory.identityFile)
    var runs: [AppliedRun] = []
    var recovery = Recovery(directory, tree.store, plan) { [unowned self] in note($0, of: member) }
    (recovery.logOptions, recovery.catchUpEntries) = (SimulatedMember.logOptions, options.catchUpEntries)
    recovery.makeLogDevice = { [log = member.log] in log }
    recovery.commit = { (applier, list) throws(MVCCError) in runs.append(try AppliedRun(list, applier)) }
    let recovered = Result { try recovery.run() }
    do {
      // Also after a failure: a checkpoint may have them.
      for run in runs { try judge(run, member) }
      try launch(member, try recovered.get(), tree)
    } catch {
      tree.close()
      throw error
    }
  }

  private func launch(_ member: SimulatedMember, _ recovered: Recovered, _ tree: TreeStack) throws {
    try member.promise.check(recovered, of: member)
    try invariants.check(config: recovered.applier.members.config, at: tree.applied.index, of: member.description)
    var options = options
    if profile.mixesVersions, random.chance(perMille: 500) {
      options.versions = PeerVersion.first.rawValue...PeerVersion.first.rawValue
      faults[.oldVersion] += 1
    }
    let process = try SimulatedProcess(
      recovered, tree, options, quotaBytes: profile.quotaBytes, seeds: (random.next(), random.next()),
      now: instant(member)
    ) { [unowned self, unowned member] in note($0, of: member) }
    process.runner.observer = { [unowned self] in coverage.add($0) }
    (member.process, process.state) = (process, process.status.state)
    coverage.add(from: .bootstrapping, to: process.state)
    hash.add(UInt64(member.number) << 32 | tree.applied.index)
    faults[.restart] += 1
    if recovered.opened.report.torn != nil { faults[.tornTail] += 1 }
    noteDiscardedLog(member, recovered)
    note("\(member) starts as \(String(member.id, radix: 16)) at \(tree.applied), \(process.status.state)")
    if !process.unapplied.isEmpty { applySoon(member, process) }
  }

  func isDeviceFault(_ error: any Error) -> Bool {
    switch error {
    case RecoveryError.log(let inner): isDeviceFault(inner)
    case RecoveryError.database(let inner): isDeviceFault(inner)
    case RecoveryError.store(let inner): isDeviceFault(inner)
    case WALError.system, WALError.shortWrite, WALError.noSpace: true
    case DatabaseError.io, DatabaseError.noSpace, DatabaseError.latched: true
    case MVCCError.storage(let inner): isDeviceFault(inner)
    default: false
    }
  }

  // MARK: Stops

  /// It restarts, unless it is gone for good.
  func stop(_ member: SimulatedMember, powerCut: Bool) {
    note("\(member) \(powerCut ? "loses power" : "ends")")
    closeSockets(of: member, silently: powerCut)
    member.stop(powerCut: powerCut, &random)
    faults[powerCut ? .powerCut : .kill] += 1
    queue.add(.restart(member, life: member.life), after: random.between(5_000_000...400_000_000))
  }

  /// As on SIGTERM: leadership first, and then the requests in flight.
  func beginGracefulStop(_ member: SimulatedMember, _ process: SimulatedProcess) {
    guard !process.isResigning else { return }
    process.isResigning = true
    process.inbox.deliver(.resign)
    schedule(.stop, member, after: Int64(options.election_ns))
  }

  private func stopCore(_ member: SimulatedMember, _ process: SimulatedProcess) {
    guard !process.status.isStopping.exchange(true, ordering: .relaxed) else { return }
    process.inbox.deliver(.stop)
    // No clock runs at less than half the speed.
    schedule(.checkStopped, member, after: 2 * Int64(options.requestTimeout_ns) + 50_000_000)
  }

  private func exit(_ exit: MemberExit, _ member: SimulatedMember, _ process: SimulatedProcess) throws {
    switch exit {
    case .removed:
      guard !invariants.membership.everybody.contains(member.id) else {
        throw Violation("\(member) exits as if removed")
      }
      process.isRemoved = true
      beginGracefulStop(member, process)
    case .failed(let why):
      note("\(member) fails: \(why)")
      let hasLogFault = member.log.faults.keys.contains { $0 <= member.log.operations }
      guard hasLogFault || member.isLogDamaged else { throw Violation("\(member) fails without a fault: \(why)") }
      stop(member, powerCut: random.chance(perMille: 300))
    case .stopped:
      process.inbox.rejectRest(process.signals, process.quota)
      while !process.unapplied.isEmpty, try applyNext(member, process) {}
      try checkpoint(member, process)
      try deliverResponses(member, process)
      faults[.gracefulStop] += 1
      // Now and then a supervisor restarts a removed member.
      if process.isRemoved, !isHostile || random.chance(perMille: 500) { member.condition = .retired }
      stop(member, powerCut: false)
    }
  }

  // MARK: Threads

  func handle(_ event: SimulatedProcess.Event, _ member: SimulatedMember, _ life: Int) throws {
    guard member.life == life else { return }
    if let until_ns = member.process?.pausedUntil_ns {
      guard case .resume = event else { return schedule(event, member, after: until_ns - now_ns + event.slack_ns) }
    }
    try guarded(member) { process in
      switch event {
      case .turn(let at_ns): if at_ns == process.turnAt_ns { try turn(member, process) }
      case .reactor(let at_ns): if at_ns == process.reactorAt_ns { try resumeRequests(member, process) }
      case .stored:
        process.writes = (process.writes.scheduled - 1, process.writes.completed + 1)
        process.signals.isWoken = true
      case .apply: try runApplyThread(member, process)
      case .checkpoint: try checkpoint(member, process)
      case .deliver(let event): process.inbox.deliver(event)
      case .dialed(let line, let url): completeDial(line, url, member)
      case .resume: process.pausedUntil_ns = nil
      case .stop: stopCore(member, process)
      case .checkStopped: if settings.clocks == .bounded { throw Violation("\(member) does not stop") }
      case .checkAnswered(let request): try checkAnswered(request, process)
      }
    }
  }

  /// Runs a part of a process, and schedules what follows from it. A device that fails ends the process, as in a server.
  func guarded(_ member: SimulatedMember, _ body: (SimulatedProcess) throws -> Void) throws {
    guard let process = member.process else { return }
    process.signals.now_ns = member.clock.read(at: now_ns)
    do {
      try body(process)
      if member.process === process { try deliverResponses(member, process) }
      if member.process === process, let reason = process.exit.take() { try exit(reason, member, process) }
      if member.process === process { scheduleTurn(member, process) }
    } catch  where isDeviceFault(error) {
      note("\(member) fails: \(error)")
      stop(member, powerCut: random.chance(perMille: 300))
    } catch  where isDamage(error) {
      note("\(member) fails: \(error)")
      guard notice(error, at: member) else {
        throw Violation("\(member) found corruption that was not injected: \(error)")
      }
    }
  }

  /// The core runs only when it is woken, or at the deadline that it has named.
  func scheduleTurn(_ member: SimulatedMember, _ process: SimulatedProcess) {
    process.writes.completed = min(process.writes.completed, member.log.inFlight)
    while process.writes.scheduled + process.writes.completed < member.log.inFlight {
      process.writes.scheduled += 1
      schedule(.stored, member, after: random.between(member.disk_ns))
    }
    let isWoken = process.signals.isWoken || !process.peerEvents.isEmpty
    guard let wait_ns = isWoken ? 0 : process.deadline_ns.map({ member.clock.wait_ns(for: $0, at: now_ns) }),
      now_ns + wait_ns + 100_000 < process.turnAt_ns
    else { return }
    process.turnAt_ns = now_ns + wait_ns + random.between(5_000...100_000)
    schedule(.turn(process.turnAt_ns), member, after: process.turnAt_ns - now_ns)
  }
}

extension SimulatedProcess.Event {
  /// A check must leave a process time to work after a pause.
  fileprivate var slack_ns: Int64 {
    switch self {
    case .checkStopped: 2_500_000_000
    case .checkAnswered: 50_000_000
    default: 1
    }
  }
}
