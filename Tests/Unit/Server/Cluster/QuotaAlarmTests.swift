// When applied writes make a member propose NOSPACE. The simulator and the end-to-end tests run the same policy in clusters.
import NeedletailClient
import NeedletailMVCC
import NeedletailMessages
import TestSupport
import Testing

@testable import NeedletailMember
@testable import NeedletailServices

extension QuotaExcess {
  /// One commit, or a step of removal, against a quota of 100 bytes.
  fileprivate mutating func after(
    write: UInt64 = 0, hasChangedAlarms: Bool = false, bytes: UInt64 = 101, isRemoving: Bool = false,
    hasAlarm: Bool = false
  ) -> UInt64 {
    committed(growthIndex: write, hasChangedAlarms: hasChangedAlarms)
    return update(bytesInUse: bytes, isRemoving: isRemoving, hasAlarm: hasAlarm)
  }
}

/// Drives a `QuotaAlarm` as the core does. The log ended at entry 10 at startup, and the timeout is 1,000 ns.
private struct Driver {
  var alarm = QuotaAlarm(recoveredIndex: 10, timeout_ns: 1_000)
  var context = QuotaAlarm.Context(canPropose: true, isProposing: false, grantedRound: 0, applied: 20, now_ns: 0)
  var committed: UInt64 = 20
  private(set) var rounds: UInt64 = 0
  private(set) var proposals = 0

  init(excessIndex: UInt64 = 20) { alarm.take(excessIndex: excessIndex) }

  mutating func turn() {
    switch alarm.next(context) {
    case .confirm:
      rounds += 1
      alarm.awaitConfirmation(round: rounds, committed: committed, now_ns: context.now_ns)
    case .propose: (proposals, context.isProposing) = (proposals + 1, true)
    case nil: break
    }
    alarm.checkInvariants()
  }

  /// Takes turns, and grants each round at once.
  mutating func settle() {
    for _ in 0..<5 {
      context.grantedRound = rounds
      turn()
    }
  }
}

@Suite struct QuotaAlarmTests {
  // MARK: The excess

  @Test func anAlarmIsDueOnlyForAWriteThatLeavesTheStorePastItsQuota() {
    var (excess, unlimited) = (QuotaExcess(quotaBytes: 100), QuotaExcess(quotaBytes: nil))
    let indexes = [excess.after(), excess.after(write: 5, bytes: 100), excess.after(write: 6), excess.after()]
    #expect(indexes == [0, 0, 6, 6])
    let withoutQuota = unlimited.after(write: 5, bytes: .max)
    #expect(withoutQuota == 0)
  }

  @Test func aDeletionThatPassesTheQuotaMakesNoAlarmDue() {
    var excess = QuotaExcess(quotaBytes: 100)
    let indexes = [excess.after(write: 5, bytes: 99), excess.after(bytes: 150)]
    #expect(indexes == [0, 0])
  }

  @Test(arguments: [100, 101] as [UInt64]) func anAlarmWaitsForTheEndOfARemoval(bytesLeft: UInt64) {
    var excess = QuotaExcess(quotaBytes: 100)
    let indexes = [excess.after(write: 5, bytes: 200, isRemoving: true), excess.after(bytes: bytesLeft)]
    #expect(indexes == [0, bytesLeft > 100 ? 5 : 0])
  }

  @Test func noAlarmIsDueWhileOneIsRaised() {
    var excess = QuotaExcess(quotaBytes: 100)
    let index = excess.after(write: 5, hasAlarm: true)
    #expect(index == 0)
  }

  @Test func afterADisarmingOnlyTheNextWriteMakesAnAlarmDue() {
    var excess = QuotaExcess(quotaBytes: 100)
    let indexes = [
      excess.after(write: 5), excess.after(hasChangedAlarms: true), excess.after(), excess.after(write: 8),
      excess.after(write: 10, hasChangedAlarms: true),
    ]
    #expect(indexes == [5, 0, 0, 8, 10])
  }

  @Test func afterAnInstallOnlyTheNextWriteMakesAnAlarmDue() {
    var excess = QuotaExcess(quotaBytes: 100)
    _ = excess.after(write: 5)
    excess.installed()
    let indexes = [excess.after(), excess.after(write: 50)]
    #expect(indexes == [0, 50])
  }

  // MARK: The proposal

  @Test func aMemberProposesOnlyAfterItsRoundIsGranted() {
    var driver = Driver()
    for _ in 0..<3 { driver.turn() }
    #expect(driver.rounds == 1 && driver.proposals == 0)
    driver.settle()
    #expect(driver.rounds == 1 && driver.proposals == 1)
  }

  @Test func aMemberThatPassesAnOldPeakProposesNothing() {
    var driver = Driver()
    driver.turn()
    driver.alarm.take(excessIndex: 0)
    driver.settle()
    #expect(driver.proposals == 0)
    // That round does not confirm a later excess.
    driver.alarm.take(excessIndex: 30)
    driver.turn()
    #expect(driver.rounds == 2 && driver.proposals == 0)
  }

  @Test func furtherWritesDoNotPostponeTheProposal() {
    var driver = Driver()
    driver.turn()
    driver.alarm.take(excessIndex: 30)
    (driver.committed, driver.context.grantedRound) = (40, 1)
    driver.turn()
    #expect(driver.proposals == 1)
  }

  @Test func aRoundThatIsGrantedLateIsRepeated() {
    var driver = Driver()
    driver.turn()
    (driver.context.grantedRound, driver.context.now_ns) = (1, 1_000)
    driver.turn()
    #expect(driver.rounds == 2 && driver.proposals == 0)
  }

  @Test func aSoleVoterFirstAppliesWhatItHasCommitted() {
    var driver = Driver()
    driver.committed = 21
    driver.settle()
    #expect(driver.proposals == 0)
    driver.context.applied = 21
    driver.turn()
    #expect(driver.proposals == 1)
  }

  @Test func oneProposalIsInFlightAndALostOneIsConfirmedAndProposedAgain() {
    var driver = Driver()
    driver.settle()
    driver.alarm.take(excessIndex: 30)
    driver.settle()
    #expect(driver.rounds == 1 && driver.proposals == 1)
    driver.context.isProposing = false
    driver.settle()
    #expect(driver.rounds == 2 && driver.proposals == 2)
  }

  @Test func aMemberThatCannotProposeWaitsUntilItCan() {
    var driver = Driver()
    driver.context.canPropose = false
    driver.settle()
    #expect(driver.rounds == 0 && driver.proposals == 0)
    driver.context.canPropose = true
    driver.settle()
    #expect(driver.proposals == 1)
  }

  @Test(arguments: [10, 11] as [UInt64]) func aWriteThatWasInTheLogAtStartupProposesNothing(index: UInt64) {
    var driver = Driver(excessIndex: index)
    driver.settle()
    #expect(driver.proposals == (index > 10 ? 1 : 0))
  }

  // MARK: A node

  /// The put bypasses admission, as if another member had received it.
  private func commitLargePut(_ running: RunningNode) throws {
    let address = running.sink.address()
    try RunningNode.call(PutRequest(key: [1], value: Bytes(repeating: 7, count: 600_000)).encoded()) {
      (body) throws(StatusError) in try running.node.server.propose(.put, body, address)
    }
    try #require(running.sink.wait(for: address)?.status == .ok)
  }

  @Test func aWritePastTheQuotaIsAppliedAndRaisesTheAlarmAgainAfterADisarming() throws {
    let directory = try TemporaryDirectory()
    let running = try RunningNode(directory.path) { $0.quota.configuredBytes = 500_000 }
    defer { running.node.stop() }
    let alarm = AlarmMember(Alarm(.noSpace, member: running.node.store.identity.memberID))
    for _ in 0..<2 {
      try commitLargePut(running)
      try #require(try eventually { try running.alarms() == [alarm] })
      #expect(try running.alarm(.deactivate, alarm).status == .ok)
      #expect(try running.delete([1]).deleted == 1 && running.alarms().isEmpty)
    }
  }
}
