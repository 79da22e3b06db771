// The core of an initial member on simulated disks. The tests play its two peers.
import NeedletailMVCC
import NeedletailMessages
import NeedletailRaft
import NeedletailSimulator
import NeedletailWAL
import Testing

@testable import NeedletailClusterSimulator
@testable import NeedletailMember

private final class InitialMember {
  let machine = SimulatedMember(1)
  let (peer, survivor) = (SimulatedMember(2), SimulatedMember(3))
  var options = ConsensusOptions()
  /// The frames that the current process has sent, and the reason for its exit.
  private(set) var sent: [PeerMessage] = []
  private(set) var error: String?
  let directory: SimulatedDirectory
  private var random = SimulatedRandom(1)
  private var now_ns: UInt64 = 1
  private var connections: UInt32 = 0

  /// With `isRestored`, the directory comes from the snapshot of an empty store.
  init(isRestored: Bool = false, preVote: Bool = true) throws {
    let all = [machine, peer, survivor]
    for member in all { member.found(with: all) }
    directory = SimulatedDirectory(machine.plan.identity, &random)
    options.preVote = preVote
    if isRestored {
      let source = try TreeStack(machine.pages, directory.identityFile)
      defer { source.close() }
      machine.pages = try TreeStack.pages(restoring: try source.image(), directory.identityFile)
      directory.markRestored()
    }
    try start()
  }

  deinit { machine.process?.close() }

  private var now: Instant { Instant(monotonic_ns: now_ns, boot_ns: now_ns, lease_ns: now_ns, wall_s: 0) }

  var messages: [Message] { sent.compactMap { if case .raft(let message) = $0 { message } else { nil } } }

  private func start() throws {
    let tree = try TreeStack(machine.pages, directory.identityFile)
    var recovery = Recovery(directory, tree.store, machine.plan) { _ in }
    recovery.logOptions = SimulatedMember.logOptions
    recovery.makeLogDevice = { [log = machine.log] in log }
    machine.process = try SimulatedProcess(
      try recovery.run(), tree, options, quotaBytes: -1, seeds: (1, 1), now: now
    ) { _ in }
    turn()
  }

  func restart() throws {
    machine.stop(powerCut: false, &random)
    (sent, error) = ([], nil)
    try start()
  }

  private func turn(_ events: PeerEvent...) {
    guard let process = machine.process else { return }
    process.runner.turn(events) { now }
    for effect in process.runner.effects.list {
      switch effect {
      case .peer(.send(_, let frame)): sent.append(frame)
      case .exit(.failed(let why)), .exit(.removed(let why)): error = why
      default: break
      }
    }
    _ = process.runner.finishTurn()
  }

  /// Lets time pass. All connections stay alive.
  func wait(ms: UInt64) {
    for _ in 0..<ms / options.heartbeat_ms {
      now_ns += options.heartbeat_ns
      turn()
      for number in 0..<connections { turn(.heard(ConnectionID(number))) }
    }
  }

  func hello(from other: SimulatedMember) -> PeerHello {
    var hello = PeerHello(clusterID: machine.plan.identity.clusterID, from: other.id, to: machine.id)
    hello.diskID = UInt64(other.number)
    return hello
  }

  /// Delivers frames on a new connection: the one that this member has dialed to `other`, or else an accepted one.
  func receive(_ frames: PeerMessage..., dialing other: SimulatedMember? = nil) {
    let connection = ConnectionID(connections)
    connections += 1
    turn(.connected(connection, other.map { PeerLine(peer: $0.id, channel: .control) }))
    for frame in frames { turn(.received(connection, frame)) }
  }

  func accepted(by other: SimulatedMember) { receive(.hello(hello(from: other)), dialing: other) }

  func rejected(_ code: PeerRejection.Code, history: UInt64 = 5) {
    var rejection = PeerRejection(code, "rejected")
    rejection.sender = hello(from: survivor)
    rejection.sender?.history.id = history
    if code == .otherOrigin { rejection.sender?.origin = 1 }
    receive(.rejection(rejection), dialing: survivor)
  }

  /// The survivor of a restored cluster dials this member.
  func listed(withDisk diskID: UInt64) {
    var (hello, own) = (hello(from: survivor), Member())
    own.id = machine.id
    hello.origin = 1
    hello.listed = [MemberRecord(own, diskID: diskID)]
    receive(.hello(hello))
  }

  func receiveFromPeer(_ type: MessageType, entries: [Entry] = []) {
    let message = Message(type, to: machine.id, from: peer.id, term: 2, logTerm: 1, index: 1, entries: entries)
    receive(.hello(hello(from: peer)), .raft(message))
    wait(ms: 300)
  }
}

@Suite struct FirstContactTests {
  @Test(arguments: [PeerRejection.Code.wiped, .removed, .otherOrigin])
  func anEmptyMemberFailsEveryStartIfAPeerRejectsItAsWipedRemovedOrFromAnotherBackup(code: PeerRejection.Code) throws {
    let member = try InitialMember()
    for _ in 0..<3 {
      member.accepted(by: member.peer)
      member.rejected(code)
      #expect(member.error?.contains("--force-new-cluster") == true)
      // A removed member's core runs until its process has stopped.
      member.wait(ms: 8_000)
      #expect(member.messages.isEmpty)
      try member.restart()
    }
  }

  @Test func aMemberRejectedForLostDataCampaignsAfterARestartOnceAllPeersAcceptIt() throws {
    let member = try InitialMember()
    member.rejected(.wiped)
    try member.restart()
    for other in [member.peer, member.survivor] { member.accepted(by: other) }
    member.wait(ms: 2_000)
    #expect(member.error == nil && !member.messages.isEmpty)
  }

  /// Rejections from a quorum of wiped members would stop the survivor.
  @Test func aMemberWithoutDataExitsWithoutSendingIfAPeerKnowsItByAnotherDataDirectoryID() throws {
    let member = try InitialMember()
    member.listed(withDisk: 2)
    #expect(member.error != nil && member.sent.isEmpty)
  }

  @Test func anEmptyMemberDoesNotExitWhenARestoredPeerRejectsItButHasNoRecordOfItsData() throws {
    let member = try InitialMember()
    member.listed(withDisk: 0)
    member.rejected(.otherOrigin, history: 0)
    #expect(member.error == nil)
  }

  @Test(arguments: [MessageType.preVote, .vote])
  func anEmptyMemberVotesOnlyAfterEveryPeerHasAcceptedItsConnectionHandshake(type: MessageType)
    throws
  {
    let member = try InitialMember()
    member.accepted(by: member.peer)
    member.receiveFromPeer(type)
    #expect(member.messages.isEmpty)
    member.accepted(by: member.survivor)
    member.receiveFromPeer(type)
    #expect(member.messages.map(\.reject) == [false])
  }

  @Test(arguments: [true, false]) func anEmptyMemberWaitsFiveSecondsForASilentPeersHandshakeAndThenCampaigns(
    preVote: Bool
  ) throws {
    let member = try InitialMember(preVote: preVote)
    member.accepted(by: member.peer)
    member.wait(ms: 4_900)
    #expect(member.messages.isEmpty)
    member.wait(ms: 500)
    #expect(!member.messages.isEmpty)
    member.rejected(.wiped)
    #expect(member.error != nil)
  }

  @Test(arguments: [true, false])
  func aMemberWithLogEntriesOrRestoredDataStillCampaignsWhenAPeerReportsItAsWiped(isRestored: Bool)
    throws
  {
    let member = try InitialMember(isRestored: isRestored)
    if !isRestored { member.receiveFromPeer(.append, entries: [Entry(term: 2, index: 2)]) }
    for _ in 0..<2 {
      member.accepted(by: member.peer)
      member.rejected(.wiped)
      member.listed(withDisk: 2)
      member.wait(ms: 2_000)
      #expect(member.error == nil && member.messages.contains { $0.type == .preVote })
      try member.restart()
    }
  }

  /// The core's own write of the record may never complete.
  @Test func aMemberRestoredFromASnapshotSavesItsMemberListInItsDataDirectoryAtFirstStart() throws {
    let member = try InitialMember(isRestored: true)
    #expect(member.directory.history?.members.count == 3)
  }

  /// A learner needs it if the only voter has crashed during its promotion.
  @Test func aVoteRequestCarriesTheCommitIndex() throws {
    let member = try InitialMember()
    for other in [member.peer, member.survivor] { member.accepted(by: other) }
    member.wait(ms: 2_000)
    #expect(member.messages.first?.commit == 1)
  }
}
