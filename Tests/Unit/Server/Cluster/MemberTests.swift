// Membership: IDs, parsing of the flags, and validation of changes.
import NeedletailMessages
import NeedletailRaft
import Testing

@testable import NeedletailMember

@Suite struct MemberTests {
  /// The expected IDs are those of etcd 3.4 and 3.5.
  @Test func memberAndClusterIDsMatchEtcds() {
    let lone = ClusterPlan()
    #expect(lone.identity.memberID == 0x8e9e_05c5_2164_694d && lone.identity.clusterID == 0xcdf8_1819_4e3a_8c32)
    var three = ClusterPlan()
    three.token = "etcd-cluster-1"
    three.initialMembers = [12380, 22380, 32380].map {
      ClusterPlan.InitialMember(name: "infra\($0 / 10000)", peerURLs: ["http://127.0.0.1:\($0)"])
    }
    let ids: [UInt64] = three.initialMembers.map { founder in
      three.name = founder.name
      return three.identity.memberID
    }
    #expect(ids == [0x8211_f1d0_f64f_3269, 0x91bc_3c39_8fb3_c146, 0xfd42_2379_fda5_0e48])
    #expect(three.identity.clusterID == 0xef37_ad9d_c622_a7c4)
  }

  @Test func theInitialClusterFlagMustHaveValidUniqueURLsAndListTheLocalMember() throws {
    let initialMembers = try ClusterPlan.initialMembers(["a=http://h:1", "b=http://h:2", "a=http://i:1"])
    #expect(initialMembers.map(\.name) == ["a", "b"] && initialMembers[0].peerURLs == ["http://h:1", "http://i:1"])
    for wrong in [["a"], ["a=h:1"], ["a=http://h"], ["a=http://h:1", "b=http://h:1"]] {
      #expect(throws: ClusterPlanError.self) { try ClusterPlan.initialMembers(wrong) }
    }
    var plan = ClusterPlan()
    plan.initialMembers = initialMembers
    #expect(plan.objection?.contains("couldn't find local name \"default\"") == true)
    plan.name = "b"
    #expect(plan.objection?.contains("missing from --initial-advertise-peer-urls") == true)
    plan.peerURLs = ["http://h:2"]
    #expect(plan.objection == nil)
  }

  @Test func peerURLValidationAcceptsUnixSocketsUnlessThePathIsEmptyTooLongOrContainsNUL() {
    #expect(["unix://127.0.0.1:1", "unix:///run/a.sock", "unixs://a"].allSatisfy(PeerURL.isOne))
    #expect(!["unix://", "unix://a\0b", "unix://" + String(repeating: "a", count: 108)].contains(where: PeerURL.isOne))
  }

  @Test func advertisedPeerURLsAreMatchedToMembersByResolvedAddress() throws {
    let hosts = ["a": ["10.0.0.1", "::1"], "b": ["10.0.0.2"], "both": ["10.0.0.1", "10.0.0.2"], "unknown": []]
    func resolve(_ host: String) -> [String] { hosts[host] ?? [host] }
    var plan = ClusterPlan()
    plan.initialMembers = try ClusterPlan.initialMembers(["default=http://a:1", "other=http://b:1"])
    for (urls, isOwn) in [
      (["http://10.0.0.1:1"], true), (["http://[::1]:1"], true), (["http://10.0.0.1:2"], false),
      (["https://10.0.0.1:1"], false), (["http://10.0.0.2:1"], false), (["http://unknown:1"], false),
      (["http://a:1", "http://b:1"], false),
    ] {
      plan.peerURLs = urls
      plan.adoptInitialMemberURLs(resolve)
      #expect((plan.objection == nil) == isOwn, "\(urls)")
    }

    var list = MemberResponse()
    list.members = ["http://a:1", "http://b:1"].map { url in
      var member = Member()
      member.peerURLs = [url]
      return member
    }
    var hello = PeerHello(clusterID: 1, from: 1, to: 0)
    hello.members = list.encoded()
    for (url, adopted) in [("http://10.0.0.2:1", "http://b:1"), ("http://both:1", "http://both:1")] {
      plan.peerURLs = [url]
      plan.adoptMemberURLs(in: hello, resolve)
      #expect(plan.peerURLs == [adopted])
    }
  }

  private func member(_ id: UInt64, started: Bool = true, learner: Bool = false) -> MemberRecord {
    var member = Member()
    member.id = id
    member.name = started ? "m\(id)" : ""
    member.peerURLs = ["http://127.0.0.1:\(id)"]
    member.isLearner = learner
    return MemberRecord(member)
  }

  private func rules(_ records: [MemberRecord], connected: Set<UInt64>, reconnected: Set<UInt64> = []) -> MemberRules {
    MemberRules(
      table: MemberTable(initialMembers: records), live: connected.union(reconnected), stable: connected,
      progress: ProgressMap(), leader: 1, learnersMax: 1, isStrict: true)
  }

  private func rejection(_ body: () throws(StatusError) -> Void) -> String? {
    do throws(StatusError) { try body() } catch { return error.message }
    return nil
  }

  @Test func aMemberRemovalIsRejectedUnlessAQuorumOfLiveMembersRemains() {
    let rules = rules([member(1), member(2), member(3)], connected: [1], reconnected: [2])
    #expect(rejection { () throws(StatusError) in try rules.checkRemoving(2) } == MemberRules.unhealthy.message)
    #expect(rejection { () throws(StatusError) in try rules.checkRemoving(1) } == MemberRules.unhealthy.message)
    #expect(rejection { () throws(StatusError) in try rules.checkRemoving(3) } == nil)
  }

  /// A change that would lose the quorum is rejected with etcd's error text.
  @Test func membershipChangesThatEndangerTheQuorumAreRejected() {
    let three = [member(1), member(2), member(3)]
    let all = rules(three, connected: [1, 2, 3])
    #expect(rejection { () throws(StatusError) in try all.checkAdding(member(4, started: false).member) } == nil)
    #expect(
      rejection { () throws(StatusError) in try all.checkAdding(member(3).member) }?.contains("already exist") == true)
    let two = rules(three, connected: [1, 2])
    let unhealthy = "etcdserver: unhealthy cluster"
    #expect(rejection { () throws(StatusError) in try two.checkAdding(member(4, started: false).member) } == unhealthy)
    #expect(rejection { () throws(StatusError) in try two.checkRemoving(2) } == unhealthy)
    #expect(rejection { () throws(StatusError) in try two.checkRemoving(3) } == nil)
    #expect(rejection { () throws(StatusError) in try two.checkRemoving(9) } == StatusError.memberNotFound.message)
    let fresh = rules([member(1), member(2, started: false)], connected: [1])
    #expect(
      rejection { () throws(StatusError) in try fresh.checkAdding(member(4, started: false).member) }
        == StatusError.notEnoughStarted.message)
    #expect(rejection { () throws(StatusError) in try fresh.checkRemoving(1) } == StatusError.notEnoughStarted.message)
    let lone = rules([member(1)], connected: [1])
    #expect(rejection { () throws(StatusError) in try lone.checkAdding(member(4, started: false).member) } == nil)
    #expect(rejection { () throws(StatusError) in try lone.checkRemoving(1) } == StatusError.notEnoughStarted.message)
  }
}
