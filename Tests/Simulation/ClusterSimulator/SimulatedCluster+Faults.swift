// The kinds of faults, and their injection.
//
// Each fault has its own random numbers, derived from its number, so omitting one does not change the others.

import Glibc
import NeedletailMember
import NeedletailSimulator

enum Fault: CaseIterable {
  case powerCut, powerCutForAll, powerCutInWrite, kill, crashBetweenEffects, gracefulStop, pause, skew
  case partition, stall, reset, blockDialing, limitBandwidth
  case slowDisk, breakLog, breakTree, fillDisk, damageLog, damageTree, wipeDisk
  case reconfigure, transfer
  case isolate, delay, freeze, suspend, bounce, stallDisk

  var weight: Int {
    switch self {
    case .reconfigure: 8
    case .powerCut, .powerCutInWrite, .crashBetweenEffects, .partition, .transfer, .damageLog, .damageTree: 2
    default: 1
    }
  }
}

extension SimulatedCluster {
  func injectFault(_ number: Int) throws {
    var random = SimulatedRandom(seed &* 0x9E37_79B9 &+ UInt64(number) &* 0xD1B5_4A32_D192_ED03 &+ 1)
    queue.add(.fault(number + 1), after: random.between(profile.faultInterval_ns))
    faultsSeen = number + 1
    guard settings.faults?.contains(number) ?? true else { return }
    if random.chance(perMille: profile.aimedPerMille) { return try aim(number, &random) }
    let fault = random.pick(profile.faults)
    guard let member = (random.chance(perMille: profile.leaderPerMille) ? leader() : nil) ?? pickMember(&random) else {
      return
    }
    note("fault \(number): \(fault)")
    try inject(fault, at: member, &random)
  }

  func inject(_ fault: Fault, at member: SimulatedMember, _ random: inout SimulatedRandom) throws {
    switch fault {
    case .powerCut, .kill: if member.process != nil { stop(member, powerCut: fault == .powerCut) }
    case .powerCutForAll: for member in members where member.process != nil { stop(member, powerCut: true) }
    case .powerCutInWrite: member.process?.losesPowerInWrite = true
    case .crashBetweenEffects: member.process?.effectsLeft = random.below(60)
    case .gracefulStop: try guarded(member) { beginGracefulStop(member, $0) }
    case .pause: pause(member, for_ns: random.between(50_000_000...500_000_000))
    case .skew: skew(member, &random)
    case .partition: partition(&random)
    case .stall, .blockDialing, .limitBandwidth: impair(member, fault, &random)
    case .reset: resetConnections(of: member)
    case .slowDisk: slowDown(member, &random)
    case .breakLog: breakLog(member, &random)
    case .breakTree: breakTree(member, &random)
    case .fillDisk: fillDisk(member, &random)
    case .damageLog: if canSpare(member) { damageLog(member, &random) }
    case .damageTree: if canSpare(member) { damageTree(member, &random) }
    case .wipeDisk: if canSpare(member) { try wipeDisk(member) }
    case .reconfigure: try reconfigure(&random)
    case .transfer: try moveLeader(&random)
    case .isolate: isolate(member, &random)
    case .delay: delay(member, &random)
    case .freeze: freeze(member, &random)
    case .suspend: suspend(member, for_ns: min(timeouts(50...300, &random), 500_000_000))
    case .bounce: bounce(member, &random)
    case .stallDisk:
      member.diskStalledUntil_ns = now_ns + timeouts(50...400, &random)
      faults[.diskStall] += 1
      note("the disk of \(member) stalls")
    }
  }

  /// Sometimes makes a device fail at a random step of the bootstrap.
  func interruptFirstStart(_ member: SimulatedMember) {
    guard isHostile, disaster == nil, settings.faults == nil, random.chance(perMille: 100) else { return }
    faults[.interruptedBootstrap] += 1
    if random.chance(perMille: 500) {
      member.log.faults[member.log.operations + 1 + random.below(25)] = .error(EIO)
    } else {
      member.pages.faults[member.pages.operations + random.below(12)] = .error
    }
  }

  // MARK: Time

  /// A time within a range of percentages of the election timeout.
  private func timeouts(_ percent: ClosedRange<Int64>, _ random: inout SimulatedRandom) -> Int64 {
    random.between(percent) * Int64(options.election_ns) / 100
  }

  private func pause(_ member: SimulatedMember, for_ns pause_ns: Int64) {
    guard member.isAwake else { return }
    member.process?.pausedUntil_ns = now_ns + pause_ns
    faults[.pause] += 1
    note("\(member) pauses")
    schedule(.resume, member, after: pause_ns)
  }

  /// Pauses the machine together with its kernel. What was sent to it just before arrives after it has resumed, when
  /// TCP sends it again.
  private func freeze(_ member: SimulatedMember, _ random: inout SimulatedRandom) {
    let (lead_ns, pause_ns) = (timeouts(0...20, &random), min(timeouts(100...300, &random), 500_000_000))
    let until_ns = now_ns + lead_ns + pause_ns + timeouts(0...30, &random)
    for other in members { network.stall(link(other, member), until_ns: until_ns) }
    faults[.freeze] += 1
    later(lead_ns) { if $0.isHostile { $0.pause(member, for_ns: pause_ns) } }
  }

  /// Pauses the process together with the machine's monotonic clock.
  func suspend(_ member: SimulatedMember, for_ns pause_ns: Int64) {
    guard member.isAwake else { return }
    member.clock.suspend(for_ns: pause_ns, at: now_ns)
    faults[.suspension] += 1
    if let process = member.process, process.status.reads.holdsLease(boot_ns: member.clock.readBootTime(at: now_ns)) {
      faults[process.heldFloor == nil ? .suspendedLeader : .suspendedHolder] += 1
    }
    if isBoundByPromise(member.id) { faults[.suspendedPromiser] += 1 }
    pause(member, for_ns: pause_ns)
  }

  /// Read leases tolerate a tenth (docs/internals/raft.md).
  var slowestClockPerMille: Int64 { options.readLeases == .none ? 500 : 900 }

  /// The hardware's rate, and what a time daemon makes of it. That stays between a half and the whole of virtual time.
  func drawClockRates(_ random: inout SimulatedRandom) -> (perMille: Int64, slewedPerMille: Int64) {
    let (rate, slews) = (random.between(slowestClockPerMille...1000), SimulatedClock.slewsPerMille)
    let slew = random.pick([slews.lowerBound, slews.upperBound, 1000, random.between(slews)])
    return (rate, min(max((rate * slew + 999) / 1000, 500), 1000))
  }

  private func skew(_ member: SimulatedMember, _ random: inout SimulatedRandom) {
    let (rate, slewed) = drawClockRates(&random)
    setClock(of: member, perMille: rate, slewedPerMille: slewed)
    faults[.skew] += 1
    if slewed != rate { faults[.slew] += 1 }
    note("the clock of \(member) runs at \(rate) per mille, and is slewed to \(slewed)")
  }

  func setClock(of member: SimulatedMember, perMille: Int64, slewedPerMille: Int64? = nil) {
    member.clock.setRate(perMille: perMille, slewedPerMille: slewedPerMille, at: now_ns)
    guard let process = member.process else { return }
    scheduleTurn(member, process)
    wakeReactor(member, process)
  }

  // MARK: Network

  /// Some network faults outlast the request timeout.
  private func healLater(_ random: inout SimulatedRandom) {
    queue.add(.heal, after: random.between(100_000_000...1_200_000_000))
  }

  private func partition(_ random: inout SimulatedRandom) {
    let side = members.filter { _ in random.chance(perMille: 400) }.map(\.number)
    let isOneWay = random.chance(perMille: 400)
    network.partition(side, from: members.map(\.number).filter { !side.contains($0) }, isOneWay: isOneWay)
    faults[isOneWay ? .lopsidedPartition : .partition] += 1
    note("\(side) \(isOneWay ? "cannot send to" : "are partitioned from") the others")
    healLater(&random)
  }

  /// Cuts the member off, alone or with one other, in one direction or in both.
  private func isolate(_ member: SimulatedMember, _ random: inout SimulatedRandom) {
    let side = [member.number] + (random.chance(perMille: 400) ? [random.pick(members).number] : [])
    let (others, direction) = (members.map(\.number).filter { !side.contains($0) }, random.below(4))
    if direction != 0 { network.partition(side, from: others, isOneWay: true) }
    if direction != 1 { network.partition(others, from: side, isOneWay: true) }
    faults[.isolation] += 1
    note("\(side) \(["cannot hear", "cannot send to"].dropFirst(direction).first ?? "are partitioned from") the others")
    healLater(&random)
  }

  /// Delays what the member receives, and soon afterwards what it sends. Old responses then arrive late.
  private func delay(_ member: SimulatedMember, _ random: inout SimulatedRandom) {
    let (incoming_ns, outgoing_ns) = (now_ns + timeouts(40...200, &random), now_ns + timeouts(100...400, &random))
    for other in members { network.stall(link(other, member), until_ns: incoming_ns) }
    faults[.clog] += 1
    note("the links of \(member) are delayed")
    later(timeouts(0...25, &random)) { cluster in
      guard cluster.isHostile else { return }
      for other in cluster.members { cluster.network.stall(cluster.link(member, other), until_ns: outgoing_ns) }
    }
  }

  /// Restarts the process at once, while the leader waits for the others. It then still has the old process's requests.
  private func bounce(_ member: SimulatedMember, _ random: inout SimulatedRandom) {
    guard member.process != nil else { return }
    if let leader = leader() {
      let until_ns = now_ns + timeouts(30...120, &random)
      for other in members where other !== member { network.stall(link(other, leader), until_ns: until_ns) }
    }
    stop(member, powerCut: false, for_ns: 100_000...5_000_000)
  }

  private func impair(_ member: SimulatedMember, _ fault: Fault, _ random: inout SimulatedRandom) {
    let others = members.filter { $0 !== member && random.chance(perMille: 700) }
    note("the links between \(member) and \(others) are impaired")
    switch fault {
    case .stall:
      for other in others {
        network.stall(link(member, other), until_ns: now_ns + random.between(50_000_000...400_000_000))
      }
      return faults[.clog] += 1
    case .blockDialing:
      for other in others { network.blockDialing(link(member, other)) }
      resetConnections(of: member)
      faults[.dialFailure] += 1
    default:
      for other in others { network.limit(link(other, member), bytesPerSecond: random.pick([5_000, 20_000, 100_000])) }
      faults[.bandwidthLimit] += 1
    }
    healLater(&random)
  }

  // MARK: Disks

  private func slowDown(_ member: SimulatedMember, _ random: inout SimulatedRandom) {
    let isSlow = member.disk_ns.upperBound < 5_000_000
    member.disk_ns = isSlow ? 5_000_000...150_000_000 : 100_000...1_000_000
    if isSlow { faults[.slowDisk] += 1 }
    note("the disk of \(member) is \(isSlow ? "slow" : "fast again")")
  }

  /// Makes one of the next operations of the WAL's device fail.
  private func breakLog(_ member: SimulatedMember, _ random: inout SimulatedRandom) {
    let isShort = random.chance(perMille: 400)
    let operation = member.log.operations + 1 + random.below(30)
    member.log.faults[operation] = isShort ? .short : .error(EIO)
    faults[isShort ? .shortLogWrite : .logError] += 1
    note("operation \(operation) of \(member)'s log \(isShort ? "will be short" : "fails")")
  }

  private func breakTree(_ member: SimulatedMember, _ random: inout SimulatedRandom) {
    let operation = member.pages.operations + random.below(12)
    member.pages.faults[operation] = random.pick(Array(SimulatedPageStore.Fault.allCases))
    faults[.treeError] += 1
    note("operation \(operation) of \(member)'s tree fails")
  }

  /// Fills a disk temporarily, so that the WAL cannot add a segment or the database cannot grow.
  private func fillDisk(_ member: SimulatedMember, _ random: inout SimulatedRandom) {
    if random.chance(perMille: 600) {
      member.log.capacity = 0
      faults[.fullLogDisk] += 1
    } else {
      member.pages.spaceLimit = member.pages.size
      faults[.fullTreeDisk] += 1
    }
    note("the disk of \(member) is full")
    queue.add(.room(member), after: random.between(50_000_000...600_000_000))
  }

  func makeRoom(_ member: SimulatedMember) {
    member.log.capacity = .max
    member.pages.spaceLimit = .max
  }
}
