// Starts and stops processes, and schedules their threads.

import NeedletailBackend
import NeedletailMVCC
import NeedletailMember
import NeedletailRaft
import NeedletailSimulator
import NeedletailWAL

extension SimulatedCluster {
  func instant(_ member: SimulatedMember) -> Instant {
    Instant(
      monotonic_ns: member.clock.read(at: now_ns), boot_ns: member.clock.readBootTime(at: now_ns),
      lease_ns: member.clock.readLeaseTime(at: now_ns),
      wall_s: Int(now_ns / 1_000_000_000))
  }

  func schedule(_ event: SimulatedProcess.Event, _ member: SimulatedMember, after delay_ns: Int64) {
    queue.add(.process(member, life: member.life, event), after: delay_ns)
  }

  func note(_ record: LogRecord, of member: SimulatedMember) {
    guard record.level != .debug else { return }
    if record.message.hasPrefix("no read lease") { member.missingLeaseMessages.append(record.message) }
    note("\(member): \(record.message)" + record.fields.map { " \($0.key)=\($0.value)" }.joined())
  }

  // MARK: Starts

  func restart(_ member: SimulatedMember) throws {
    guard member.process == nil else { return }
    switch member.condition {
    case .sound: try start(member)
    case .withoutTree:
      member.loseDatabase()
      member.condition = .sound
      try start(member)
    case .spare, .withoutLog, .retired: break
    }
  }

  /// `joined` is the result of a probe.
  func start(_ member: SimulatedMember, joined: ClusterPlan.Invitation? = nil) throws {
    member.life += 1
    var plan = member.plan
    plan.joined = joined
    if member.directory == nil {
      guard !plan.joins || joined != nil else { return probeCluster(for: member) }
      member.directory = SimulatedDirectory(plan.identity, &random)
      interruptFirstStart(member)
    } else if member.directory?.identityFile.parts == .all, random.chance(perMille: 300) {
      // A complete directory needs no bootstrap flags.
      (plan.initialMembers, plan.joins) = ([], false)
    }
    do { try recoverOrRescue(member, plan) } catch {
      note("\(member) can't start: \(error)")
      if case RecoveryError.superseded = error { return }
      // A device error during a start is an ordinary fault. The files that it leaves must open at the next start.
      if isDeviceFault(error) { return stop(member, powerCut: random.chance(perMille: 500)) }
      guard notice(error, at: member) else { throw error as? Violation ?? Violation("\(member) can't start: \(error)") }
    }
    try guarded(member) { _ in }
  }

  private func recoverOrRescue(_ member: SimulatedMember, _ plan: ClusterPlan) throws {
    do { try recover(member, plan) } catch {
      guard try beginRescue(of: member, after: error, plan) else { throw error }
      try recover(member, plan)
    }
  }

  private func recover(_ member: SimulatedMember, _ plan: ClusterPlan) throws {
    guard let directory = member.directory else { return }
    // Concurrent writes complete in any order.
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
    (recovery.forcesNewCluster, recovery.newHistoryID) = (member.isForced, random.next() | 1)
    recovery.makeLogDevice = { [log = member.log] in log }
    recovery.commit = { (applier, list) throws(MVCCError) in runs.append(try AppliedRun(list, applier)) }
    let recovered = Result { try recovery.run() }
    do {
      // Check the replayed entries even if recovery failed, because a checkpoint may contain them.
      for run in runs { try validate(run, member) }
      try launch(member, try recovered.get(), tree)
    } catch {
      tree.close()
      throw error
    }
  }

  private func launch(_ member: SimulatedMember, _ recovered: Recovered, _ tree: TreeStack) throws {
    try member.promise.check(recovered, of: member)
    if disaster == nil {
      try invariants.check(config: recovered.applier.members.config, at: tree.applied.index, of: member.description)
    }
    member.isForced = false
    let options = drawFlags(of: member)
    let process = try SimulatedProcess(
      recovered, tree, options, quotaBytes: profile.quotaBytes(ofMember: member.number),
      seeds: (random.next(), random.next()), now: instant(member)
    ) { [unowned self, unowned member] in note($0, of: member) }
    process.runner.observer = { [unowned self, unowned process, node = process.node] in
      coverage.add($0)
      observe($0, process, node.standing)
    }
    (member.process, process.state, process.started_ns) = (process, process.status.state, now_ns)
    coverage.add(from: .bootstrapping, to: process.state)
    hash.add(UInt64(member.number) << 32 | tree.applied.index)
    faults[.restart] += 1
    if recovered.opened.report.torn != nil { faults[.tornTail] += 1 }
    noteDiscardedLog(member, recovered)
    note("\(member) starts as \(String(member.id, radix: 16)) at \(tree.applied), \(process.status.state)")
    if !process.apply.waiting.isEmpty { applySoon(member, process) }
    if process.state == .rescuing { disturbLog(ofRescuing: member) }
    if !member.survivors.isEmpty { superviseWiped(member) }
  }

  /// The options of a process that starts now.
  private func drawFlags(of member: SimulatedMember) -> ConsensusOptions {
    member.clock.suspend(for_ns: 0, at: now_ns)
    if let scripted = member.scriptedOptions { return scripted }
    let own = hasWorkload && disaster == nil ? profile.processOptions(&random) : options
    if hasWorkload, isHostile, disaster == nil, profile.variesFlags {
      let (rate, slewed) = drawClockRates(&random)
      member.clock.setRate(perMille: rate, slewedPerMille: slewed, at: now_ns)
    }
    return own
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

  /// Stops the member. It restarts later unless it is retired.
  func stop(_ member: SimulatedMember, powerCut: Bool, for_ns: ClosedRange<Int64> = 5_000_000...400_000_000) {
    note("\(member) \(powerCut ? "loses power" : "ends")")
    closeSockets(of: member, silently: powerCut)
    member.stop(powerCut: powerCut, &random)
    if powerCut { member.clock.bootOffset_ns = UInt64(random.between(Int64(0)...5_000_000_000)) }
    faults[powerCut ? .powerCut : .kill] += 1
    queue.add(.restart(member, life: member.life), after: random.between(for_ns))
  }

  /// As on SIGTERM: transfers leadership first, and then drains the requests in flight.
  func beginGracefulStop(_ member: SimulatedMember, _ process: SimulatedProcess) {
    guard !process.isResigning else { return }
    process.isResigning = true
    process.inbox.deliver(.resign)
    schedule(.stop, member, after: Int64(options.election_ns))
  }

  private func stopCore(_ member: SimulatedMember, _ process: SimulatedProcess) {
    guard !process.status.isStopping.exchange(true, ordering: .relaxed) else { return }
    if process.recipes != nil { process.signals.recipeMessages.append(.endWaiting) }
    process.inbox.deliver(.stop)
    // Allow twice the request timeout, because the member's clock may run at half speed.
    schedule(.checkStopped, member, after: 2 * Int64(options.requestTimeout_ns) + 50_000_000)
  }

  private func exit(_ exit: MemberExit, _ member: SimulatedMember, _ process: SimulatedProcess) throws {
    let hasLogFault = member.log.faults.keys.contains { $0 <= member.log.operations }
    switch exit {
    case .superseded(let why, let history):
      note("\(member) stops for good: \(why)")
      guard member.isLogDamaged || (disaster != nil && member.plan.initialMembers.count == 1) else {
        throw Violation("\(member) stops for good, but has not been replaced: \(why)")
      }
      faults[.superseded] += 1
      member.directory?.store(history: history)
      stop(member, powerCut: false)
    case .removed where member.isGivenUp: shutDown(member)
    case .removed(let why) where disaster != nil, .failed(let why) where disaster != nil && !hasLogFault:
      note("\(member) exits: \(why)")
      try checkExit(of: member, process, why)
      stop(member, powerCut: false)
    case .removed:
      guard !invariants.membership.everybody.contains(member.id) else {
        throw Violation("\(member) exits as if removed")
      }
      process.isRemoved = true
      beginGracefulStop(member, process)
    case .failed(let why):
      note("\(member) fails: \(why)")
      guard hasLogFault || member.isLogDamaged else { throw Violation("\(member) fails without a fault: \(why)") }
      stop(member, powerCut: random.chance(perMille: 300))
    case .stopped:
      process.inbox.rejectRest(process.signals, process.quota)
      while !process.apply.waiting.isEmpty, try applyNext(member, process) {}
      try checkpoint(member, process)
      try deliverResponses(member, process)
      faults[.gracefulStop] += 1
      // Sometimes a supervisor restarts a removed member.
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
      case .recipes(let at_ns): if at_ns == process.recipes?.turnAt_ns { try runRecipes(member, process) }
      case .stored where now_ns < member.diskStalledUntil_ns: schedule(.stored, member, after: 20_000_000)
      case .stored:
        process.writes = (process.writes.scheduled - 1, process.writes.completed + 1)
        process.signals.isWoken = true
      case .apply: try runApplyThread(member, process)
      case .checkpoint: try checkpoint(member, process)
      case .deliver(let event): process.inbox.deliver(event)
      case .saveHistory(let history): finishSaving(history, member, process)
      case .dialed(let line, let url): completeDial(line, url, member)
      case .resume:
        process.pausedUntil_ns = nil
        // It has waited in the member's socket.
        read(at: member)
      case .stop: stopCore(member, process)
      case .checkStopped: if settings.clocks == .bounded { throw Violation("\(member) does not stop") }
      case .checkResponded(let request): try checkResponded(request, process)
      }
    }
  }

  /// Runs one step of a process, and schedules the work that follows. A device error ends the process, as in a server.
  func guarded(_ member: SimulatedMember, _ body: (SimulatedProcess) throws -> Void) throws {
    guard let process = member.process else { return }
    (process.signals.now_ns, process.signals.boot_ns) = (member.clock.read(at: now_ns), instant(member).boot_ns)
    do {
      try body(process)
      if member.process === process { try deliverResponses(member, process) }
      if member.process === process, let reason = process.exit.take() { try exit(reason, member, process) }
      if member.process === process {
        scheduleTurn(member, process)
        if !process.signals.recipeMessages.isEmpty { wakeRecipes(member, process) }
      }
      try checkOpenGates()
    } catch  where isDeviceFault(error) {
      note("\(member) fails: \(error)")
      stop(member, powerCut: random.chance(perMille: 300))
    } catch  where isCorruption(error) {
      note("\(member) fails: \(error)")
      guard notice(error, at: member) else {
        throw Violation("\(member) found corruption that was not injected: \(error)")
      }
    }
  }

  /// The core runs only when it is woken, or at the deadline that it has requested.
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
  /// How long after a pause the event is delivered. A check waits longer, so that the process has time to work.
  fileprivate var slack_ns: Int64 {
    switch self {
    case .checkStopped: 2_500_000_000
    case .checkResponded: 50_000_000
    default: 1
    }
  }
}
