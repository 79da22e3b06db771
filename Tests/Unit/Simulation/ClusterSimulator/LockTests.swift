// Locks and elections while members lag or are cut off. No two clients may believe that they hold the lock.

import NeedletailMember
import NeedletailMessages
import NeedletailServices
import TestSupport
import Testing

@testable import NeedletailClusterSimulator

private final class Script {
  static let (holder, client): (Int64, Int64) = (1, 2)

  let cluster: SimulatedCluster
  let leader: SimulatedMember
  let follower: SimulatedMember
  private let value: [UInt8]?

  /// The calls are campaigns for odd seeds.
  init(seed: UInt64, members count: Int = 3) throws {
    // Without pre-vote, a member that was cut off causes an election when it returns.
    cluster = try SimulatedCluster.scripted(from: seed, members: count) { $0.options.preVote }
    let members = try cluster.elect()
    (leader, follower, value) = (members[0], members[1 % count], seed % 2 == 0 ? nil : [0x76])
    for lease in [Self.holder, Self.client] { try cluster.execute(.grant(lease: lease, ttl: 600), at: members[0]) }
  }

  func begin(_ lease: Int64, at member: SimulatedMember) throws -> LockCall {
    try cluster.lock(lease: lease, value: value, at: member) { _ in }
  }

  func wait(_ lease: Int64, at member: SimulatedMember) throws -> LockCall {
    let call = try begin(lease, at: member)
    try cluster.advance(milliseconds: 400)
    try #require(call.request.ending == nil && hasKey(lease))
    return call
  }

  func expectWin(_ call: LockCall) throws {
    try cluster.advance(until: { call.request.ending != nil })
    #expect(call.request.ending?.error == nil)
  }

  func win(_ lease: Int64, at member: SimulatedMember) throws { try expectWin(begin(lease, at: member)) }

  func hasKey(_ lease: Int64) -> Bool {
    cluster.oracle.createRevision(of: QueueKeys.key(Contender.name, lease: lease), at: cluster.oracle.revision) != nil
  }

  /// Ends the partition, and lets all cleanups finish.
  func heal() throws {
    cluster.network.heal()
    try cluster.advance(milliseconds: 3_000)
    #expect(cluster.members.allSatisfy { $0.process?.recipes?.core.isIdle != false })
  }
}

struct LockTests {
  @Test(arguments: seeds(2)) func anUncontendedLockTakesOneRevisionAndNoReadIndexRound(seed: UInt64) throws {
    let script = try Script(seed: seed)
    // The first call starts the member's observer, which takes a round.
    try script.win(Script.holder, at: script.follower)
    try script.cluster.unlock(lease: Script.holder, at: script.follower)
    try script.cluster.advance(milliseconds: 400)
    let gate = try #require(script.follower.process).status.reads
    let (revision, rounds) = (script.cluster.oracle.revision, gate.rounds.load(ordering: .relaxed))
    try script.win(Script.client, at: script.follower)
    try script.heal()
    let roundsAfter = gate.rounds.load(ordering: .relaxed)
    #expect(script.cluster.oracle.revision == revision + 1 && roundsAfter == rounds)
  }

  /// The voter has applied the unlock. Its learner has also applied the end of the waiter's lease.
  @Test(arguments: seeds(1)) func theOnlyVoterGrantsNoLockThatItsLearnerKnowsToBeLost(seed: UInt64) throws {
    let script = try Script(seed: seed, members: 1)
    let (cluster, voter, process) = (script.cluster, script.leader, try #require(script.leader.process))
    try cluster.addLearner(at: voter)
    try script.win(Script.holder, at: voter)
    let waiter = try script.wait(Script.client, at: voter)
    try cluster.advance(until: { !process.isApplying })
    process.isApplying = true
    try cluster.unlock(lease: Script.holder, at: voter)
    try cluster.advance(milliseconds: 50)
    var limits = ApplyRunner.Limits()
    limits.entries = process.apply.waiting.count
    try cluster.send(SimulatedRequest(ClusterCommand(id: 99, kind: .revoke(lease: Script.client))), to: voter)
    try cluster.advance(until: { !script.hasKey(Script.client) })
    try cluster.guarded(voter) { _ = try cluster.applyNext(voter, $0, within: limits) }
    try cluster.advance(milliseconds: 50)
    #expect(waiter.request.ending == nil)
    process.isApplying = false
    cluster.applySoon(voter, process)
    try cluster.advance(until: { waiter.request.ending != nil })
    #expect(waiter.request.ending?.error != nil)
  }

  @Test(arguments: seeds(4)) func aCancelledCallSparesTheKeyWithWhichItsClientHasWonElsewhere(seed: UInt64) throws {
    let script = try Script(seed: seed)
    try script.win(Script.holder, at: script.leader)
    let lost = try script.wait(Script.client, at: script.follower)
    script.cluster.cutOff(script.follower)
    try script.cluster.cancel(lost)
    try script.cluster.unlock(lease: Script.holder, at: script.leader)
    try script.win(Script.client, at: script.leader)
    try script.cluster.advance(milliseconds: 2_000)
    try script.heal()
    #expect(script.hasKey(Script.client))
  }

  /// The cancelled call was delayed, so its write is the later one.
  @Test(arguments: seeds(4)) func aWinnerClaimsAKeyThatAnotherMemberHasWrittenWhileItWaited(seed: UInt64) throws {
    let script = try Script(seed: seed)
    try script.win(Script.holder, at: script.leader)
    let waiter = try script.wait(Script.client, at: script.leader)
    let lost = try script.wait(Script.client, at: script.follower)
    script.cluster.cutOff(script.follower)
    try script.cluster.cancel(lost)
    try script.cluster.unlock(lease: Script.holder, at: script.leader)
    try script.expectWin(waiter)
    try script.heal()
    #expect(script.hasKey(Script.client))
  }

  @Test(arguments: seeds(4)) func cancellingTheHoldersSecondCallKeepsItsKey(seed: UInt64) throws {
    let script = try Script(seed: seed)
    try script.win(Script.holder, at: script.leader)
    for member in [script.leader, script.follower] {
      try script.cluster.cancel(script.begin(Script.holder, at: member))
    }
    try script.heal()
    #expect(script.hasKey(Script.holder))
  }

  /// The client retries at the same member and gives up again, so that its second write may precede the first cleanup.
  @Test(arguments: seeds(4)) func aCancelledCallLeavesTheQueueOnceItsMemberReturns(seed: UInt64) throws {
    let script = try Script(seed: seed)
    try script.win(Script.holder, at: script.leader)
    let first = try script.wait(Script.client, at: script.follower)
    script.cluster.cutOff(script.follower)
    try script.cluster.cancel(first)
    try script.cluster.advance(milliseconds: Int64(script.cluster.options.requestTimeout_ms) - 50)
    try script.cluster.cancel(script.begin(Script.client, at: script.follower))
    try script.cluster.advance(milliseconds: 200)
    try script.heal()
    #expect(script.hasKey(Script.holder) && !script.hasKey(Script.client))
  }

  @Test(arguments: seeds(2)) func aCallThatIsCancelledWhileItWaitsForALeaderWritesNothing(seed: UInt64) throws {
    let script = try Script(seed: seed)
    let cluster = script.cluster
    cluster.cutOff(script.follower)
    try cluster.advance(until: { script.follower.process?.node.standing.role != .follower })
    let revision = cluster.oracle.revision
    let call = try script.begin(Script.client, at: script.follower)
    try cluster.advance(milliseconds: 20)
    try cluster.cancel(call)
    try cluster.advance(milliseconds: 20)
    try script.heal()
    #expect(cluster.oracle.revision == revision)
  }

  @Test(arguments: seeds(2), [false, true])
  func aMemberThatIsCutOffAsAWaitersTurnComesGrantsTheLockOnlyIfItIsNotLost(seed: UInt64, isLost: Bool) throws {
    let script = try Script(seed: seed)
    let cluster = script.cluster
    try script.win(Script.holder, at: script.leader)
    let waiter = try script.wait(Script.client, at: script.follower)
    let revision = cluster.oracle.revision
    try cluster.unlock(lease: Script.holder, at: script.leader)
    try cluster.advance(until: { script.follower.process?.tree.revisions.revision == revision + 1 })
    cluster.cutOff(script.follower)
    if isLost { try cluster.execute(.revoke(lease: Script.client), at: script.leader) }
    // This outlasts the request timeout.
    try cluster.advance(milliseconds: 3_000)
    #expect(waiter.request.ending == nil)
    try script.heal()
    let ending = try #require(waiter.request.ending)
    #expect((ending.error != nil) == isLost)
  }
}
