// With --force-new-cluster the survivor continues as a single member, regardless of membership changes in its log.
import Glibc
import NeedletailMember
import NeedletailMessages
import NeedletailRaft
import NeedletailTransport
import NeedletailWAL
import Testing

@testable import NeedletailServer

@Suite struct ForcedClusterTests {
  /// Reserves addresses without listening on them, so that no other process can bind them.
  private struct Addresses: ~Copyable {
    let sockets: [Int32]
    var urls: [String] = []

    init(_ count: Int) throws {
      var sockets: [Int32] = []
      for _ in 0..<count {
        let address = ListenAddress.tcp(host: "127.0.0.1", port: 0)
        let found = try address.listen(backlog: -1)
        urls.append(address.resolved(found).description)
        sockets += found
      }
      self.sockets = sockets
    }

    deinit { for socket in sockets { close(socket) } }
  }

  /// Appends an uncommitted membership change to the log of a stopped member.
  private func append(_ change: ConfigChange, to path: String) throws {
    let directory = try DataDirectory(path)
    defer { directory.close() }
    var options = WALOptions()
    options.storeID = directory.identityFile.logID
    let log = try WAL.open(directory: directory.logPath, options: options) { _ in }
    defer { log.close() }
    try log.append(snapshot: LogMark(index: 1, term: 1))
    try log.append(NeedletailWAL.HardState(term: 2, vote: 0, commit: 1))
    _ = try change.entry.withBytes { bytes throws(WALError) in try log.append(index: 2, term: 2, payload: bytes) }
    try log.submit()
    try log.reap(wait: true)
  }

  @Test func forceNewClusterRemovesAMemberWhoseAdditionWasUncommitted() throws {
    let directory = try TemporaryDirectory()
    let addresses = try Addresses(4)
    var plan = ClusterPlan()
    plan.name = "a"
    plan.peerURLs = [addresses.urls[0]]
    plan.initialMembers = ["a", "b", "c"].enumerated().map {
      ClusterPlan.InitialMember(name: $0.element, peerURLs: [addresses.urls[$0.offset]])
    }
    func run(isForced: Bool, _ body: (RunningNode) throws -> Void) throws {
      let running = try RunningNode(directory.path) {
        $0.cluster = plan
        $0.forcesNewCluster = isForced
        ($0.consensus.heartbeat_ms, $0.consensus.election_ms) = (10, 100)
      }
      try body(running)
      running.node.stop()
    }
    try run(isForced: false) { #expect($0.node.status.members.table.records.count == 3) }
    var member = Member()
    (member.id, member.peerURLs) = (99, [addresses.urls[3]])
    try append(
      MemberChange(ProposalID(origin: 1, sequence: 1), member).proposal(.addVoter), to: directory.path)
    for isForced in [true, false] {
      try run(isForced: isForced) { running in
        #expect(running.node.status.members.table.members.map(\.name) == ["a"])
        #expect(running.node.status.members.table.removed.contains(99))
        _ = try running.put([isForced ? 1 : 2], [0])
      }
    }
  }
}
