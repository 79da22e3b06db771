// How a member distinguishes its own history from others. The simulator tests the agreement on its ID.
import NeedletailMVCC
import NeedletailMessages
import Testing

@testable import NeedletailMember

@Suite struct HistoryTests {
  /// Member 1, on disk 10.
  private func handshake(history: UInt64) -> Handshake {
    Handshake(
      identity: StoreIdentity(clusterID: 7, memberID: 1), incarnation: 1, diskID: 10, origin: 0,
      history: HistoryClaim(id: history))
  }

  /// By member ID.
  private func table(disks: KeyValuePairs<UInt64, UInt64>) -> MemberTable {
    MemberTable(
      initialMembers: disks.map { id, disk in
        var member = Member()
        (member.id, member.name, member.peerURLs) = (id, "m\(id)", ["http://m\(id):2380"])
        return MemberRecord(member, diskID: disk)
      })
  }

  /// From member 2.
  private func hello(history: UInt64 = 0, disk: UInt64 = 20) -> PeerHello {
    var hello = PeerHello(clusterID: 7, from: 2, to: 1)
    (hello.history.id, hello.diskID) = (history, disk)
    return hello
  }

  @Test func aPeerHandshakeIsRejectedIfBothSidesKnowTheirClusterHistoryIDAndTheIDsDiffer() {
    let table = table(disks: [1: 10, 2: 20])
    for (own, other, code) in [(5, 6, .otherHistory), (5, 5, nil), (5, 0, nil), (0, 6, nil)]
      as [(UInt64, UInt64, PeerRejection.Code?)]
    {
      #expect(handshake(history: own).objection(to: hello(history: other), table)?.code == code)
    }
  }

  @Test func anUnknownPeerMustPresentTheClusterHistoryID() {
    let (handshake, table) = (handshake(history: 5), table(disks: [1: 10, 3: 30]))
    #expect(handshake.objection(to: hello(history: 5), table) == nil)
    #expect(handshake.objection(to: hello(), table)?.code == .other)
  }

  @Test func aPeerSharesTheClusterHistoryIfItsDataDirectoryIDOrHistoryIDMatches() {
    let (published, unpublished) = (table(disks: [1: 10, 2: 20]), table(disks: [1: 0, 2: 0]))
    #expect(handshake(history: 0).historyMatch(of: 2, hello(), published) == .own)
    #expect(handshake(history: 0).historyMatch(of: 2, hello(disk: 21), published) == .foreign)
    #expect(handshake(history: 5).historyMatch(of: 2, hello(history: 6), published) == .foreign)
    #expect(handshake(history: 5).historyMatch(of: 2, hello(history: 5), unpublished) == .own)
    #expect(handshake(history: 0).historyMatch(of: 2, hello(history: 5), unpublished) == .unproven)
    #expect(handshake(history: 5).historyMatch(of: 2, nil, published) == .own)
    #expect(handshake(history: 5).historyMatch(of: 2, nil, unpublished) == .unproven)
  }

  @Test func aMemberThatNeverHadPeersTreatsItsDataAsInvalidIfAnUnknownPeerListsItAsAMember() {
    var (hello, alone) = (hello(), table(disks: [1: 10]))
    #expect(!handshake(history: 5).isSuperseded(by: hello, alone))
    hello.listed = table(disks: [1: 11, 2: 20]).listed
    #expect(handshake(history: 5).isSuperseded(by: hello, alone))
    alone.removed = [3]
    #expect(!handshake(history: 5).isSuperseded(by: hello, alone))
  }

  @Test func aPeerRejectionNamesItsSendersClusterHistoryAndDiskID() throws {
    let plain = PeerRejection(.removed, "gone")
    let signed = PeerMessage.rejection(handshake(history: 5).signed(plain, for: hello()))
    var bytes: [UInt8] = []
    signed.write(to: &bytes)
    guard case .rejection(let read) = try PeerMessage(.rejection, bytes[...]) else { throw PeerError("no rejection") }
    #expect(read.sender?.history.id == 5 && read.sender?.diskID == 10)
  }

  @Test func aCorruptOrTruncatedClusterHistoryFileFailsToDecode() {
    var record = HistoryRecord()
    (record.id, record.isSuperseded, record.members) = (5, true, table(disks: [1: 10, 2: 20]).listed)
    record.isRestored = true
    let bytes = record.bytes
    #expect(bytes.starts(with: "NTHISTO1".utf8) && HistoryRecord(bytes: bytes) == record)
    for place in bytes.indices {
      var flipped = bytes
      flipped[place] ^= 1
      #expect(HistoryRecord(bytes: flipped) == nil && HistoryRecord(bytes: Array(bytes[..<place])) == nil)
    }
  }

  @Test func theClusterHistoryFilesMemberListIsOutdatedOnlyOnceAllItsPeersAreRemoved() {
    var (record, now) = (HistoryRecord(), table(disks: [1: 10, 4: 40]))
    now.removed = [2]
    #expect(!record.isOutdated(by: now, of: 1))
    record.members = table(disks: [1: 10, 2: 20, 3: 30]).listed
    #expect(!record.isOutdated(by: now, of: 1))
    now.removed = [2, 3]
    #expect(record.isOutdated(by: now, of: 1))
  }

  @Test func bootstrapJoinsARunningClusterOnlyIfItHasRecordedNoDataDirectoryForThisMember() throws {
    var (plan, hello) = (ClusterPlan(), hello(history: 5))
    plan.peerURLs = ["http://m1:2380"]
    hello.listed = table(disks: [1: 0, 2: 20]).listed
    let invitation = try Bootstrap.invitation(for: plan, in: hello)
    #expect(invitation.identity.memberID == 1 && invitation.history.id == 5 && invitation.history.members.count == 2)
    hello.listed = table(disks: [1: 10, 2: 20]).listed
    #expect(throws: PeerError.self) { try Bootstrap.invitation(for: plan, in: hello) }
  }
}
