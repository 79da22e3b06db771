// Parts of the member core by themselves. The simulator tests them together.
import NeedletailMVCC
import NeedletailMessages
import NeedletailRaft
import Testing

@testable import NeedletailMember

@Suite struct CoreTests {
  @Test func aMemberCatchingUpServesOnlyStatusAndUnauthenticatedRequestsAndAVoterServesAll() {
    let served = MemberState.allCases.map { state in
      RequestClass.allCases.filter { state.admission(of: $0, learnerReads: false) == .serve }
    }
    let withReads = RequestClass.allCases.filter { MemberState.learner.admission(of: $0, learnerReads: true) == .serve }
    #expect(withReads == [.status, .snapshot, .local, .read])
    let expected: [MemberState: [RequestClass]] = [
      .joining: [.unauthenticated, .status], .rescuing: [.unauthenticated, .status],
      .recovering: [.unauthenticated, .status], .learner: [.status, .snapshot, .local],
      .voter: RequestClass.allCases,
      .denied: [.unauthenticated], .diverged: [.unauthenticated, .status, .snapshot, .other],
    ]
    #expect(served == MemberState.allCases.map { expected[$0] ?? [] })
  }

  @Test func aPeerWithoutACommonProtocolVersionIsRejectedWithTheRemedy() {
    let handshake = Handshake(identity: StoreIdentity(clusterID: 1, memberID: 2), incarnation: 1, diskID: 1, origin: 5)
    var hello = PeerHello(clusterID: 1, from: 3, to: 2)
    for (versions, older) in [(1...1, 3), (1...3, 3), (1...4, nil), (4...5, nil), (5...9, 2)]
      as [(ClosedRange<UInt8>, Int?)]
    {
      hello.versions = versions
      let text = handshake.objection(to: hello, MemberTable())?.text
      #expect(older.map { text?.contains("Member \($0) is too old: upgrade it") == true } ?? (text == nil))
    }
    (hello.versions, hello.origin) = (PeerHello.supportedVersions, 6)
    #expect(handshake.objection(to: hello, MemberTable())?.code == .otherOrigin)
  }

  /// A ping that does not fit closes the connection, and the proposals before it are lost.
  @Test func aPeerSendQueueFullOfProposalsStillAcceptsAKeepalivePing() throws {
    let proposal = PeerMessage.raft(Message(.propose))
    let full = try #require(stride(from: 0, to: 1 << 30, by: 1 << 20).first { !proposal.fits(behind: $0) })
    #expect(PeerMessage.ping(1).fits(behind: full + PeerFrame.bodyMax))
  }

  @Test func membershipChangesAreRejectedOnceSixteenAreWaitingForALeader() {
    var (forwarding, effects) = (Forwarding(1), Effects())
    func add(_ rpc: RPC, count: Int) {
      let request = MemberRequest(
        rpc: rpc, body: [], reply: ReplyAddress(.recipes, method: 0, number: 1), caller: .server, target: nil,
        received_ns: 0, deadline_ns: 100)
      effects = Effects()
      for _ in 0..<count { forwarding.add(request, &effects) }
    }
    add(.memberAdd, count: 20)
    #expect(effects.list.count == 4)
    add(.leaseKeepAlive, count: 100)
    #expect(effects.list.isEmpty)
    forwarding.expire(now_ns: 100, &effects)
    forwarding.recountChanges()
    add(.memberAdd, count: 16)
    #expect(effects.list.isEmpty)
  }

  private func request(_ rpc: RPC, _ body: some ProtoEncodable) -> MemberRequest {
    MemberRequest(
      rpc: rpc, body: body.encoded(), reply: ReplyAddress(.recipes, method: 0, number: 1), caller: .server, target: nil,
      received_ns: 0, deadline_ns: 100)
  }

  @Test func smallLeaseRequestsAreForwardedOnThePeerControlChannelAndBulkyRequestsOnTheDataChannel() {
    #expect(request(.leaseKeepAlive, LeaseRequest(7)).channel == .control)
    #expect(request(.leaseTimeToLive, LeaseRequest(7)).channel == .control)
    #expect(request(.leaseTimeToLive, LeaseRequest(7, keys: true)).channel == .data)
    let large = MemberUpdateRequest(id: 1, peerURLs: [String(repeating: "x", count: 1_000)])
    #expect(request(.memberUpdate, large).channel == .data)
  }

  @Test(arguments: [RPC.memberAdd, .memberPromote, .memberUpdate, .memberRemove])
  func aForwardedMembershipChangeIsAcknowledgedOnceAppliedLocally(rpc: RPC) {
    var third = Member()
    (third.id, third.isLearner) = (3, true)
    let before = MemberTable(listed: rpc == .memberAdd ? [] : [MemberRecord(third)])
    var response = MemberResponse()
    response.added = third
    (third.isLearner, third.peerURLs) = (false, ["http://new:1"])
    var after = MemberTable(listed: rpc == .memberRemove ? [] : [MemberRecord(third)])
    if rpc == .memberRemove { after.removed = [3] }

    var (forwarding, effects) = (Forwarding(1), Effects())
    forwarding.follow(leader: 2, &effects)
    forwarding.add(request(rpc, MemberUpdateRequest(id: 3, peerURLs: third.peerURLs)), &effects)
    _ = forwarding.dispatch(now_ns: 1, &effects) { _, _ in ConnectionID(9) }
    effects = Effects()
    forwarding.receive(
      PeerResponse(number: 1, status: StatusCode.ok.rawValue, body: response.encoded()), on: ConnectionID(9), before,
      &effects)
    // The change is committed, regardless of the next leader.
    forwarding.follow(leader: 4, &effects)
    forwarding.confirmChanges(in: before, &effects)
    #expect(effects.list.isEmpty)
    forwarding.confirmChanges(in: after, &effects)
    let successes = effects.list.count {
      if case .respond(_, status: StatusCode.ok.rawValue, _) = $0 { true } else { false }
    }
    #expect(successes == 1 && forwarding.isIdle)
  }

  // MARK: Snapshot downloads

  private static let chunkBytes = 256 << 10

  private func response(to request: PeerRequest, fileBytes: Int) throws -> PeerResponse {
    let offset = try request.body.withUnsafeBytes { try SnapshotRequest($0).offset }
    let count = min(Self.chunkBytes, fileBytes - Int(offset))
    guard count >= 0 else {
      return PeerResponse(number: request.number, status: StatusCode.outOfRange.rawValue, body: [])
    }
    return [UInt8](repeating: 1, count: count).withUnsafeBytes { blob in
      var chunk = SnapshotResponseView()
      (chunk.snapshotID, chunk.offset, chunk.blob) = (9, offset, blob)
      if count < Self.chunkBytes { chunk.fileBytes = UInt64(fileBytes) }
      return PeerResponse(number: request.number, status: StatusCode.ok.rawValue, body: chunk.encoded())
    }
  }

  /// `accepted`: the source rejects further requests of a round trip.
  private func download(_ fileBytes: Int, accepted: Int = .max) throws -> (roundTrips: UInt64, bytes: Int, window: Int)
  {
    var (download, roundTrips, bytes, window) = (SnapshotDownload(ConsensusOptions()), UInt64(0), 0, 0)
    while !download.isComplete, roundTrips < 1_000 {
      var requests: [PeerRequest] = []
      while let request = download.next(now_ns: roundTrips * 300_000_000) { requests.append(request) }
      (roundTrips, window) = (roundTrips + 1, max(window, requests.count))
      for (place, request) in requests.enumerated() {
        let busy = PeerResponse(number: request.number, status: StatusCode.resourceExhausted.rawValue, body: [])
        let response = place < accepted ? try response(to: request, fileBytes: fileBytes) : busy
        if case .chunk(let chunk) = download.receive(response, now_ns: roundTrips * 300_000_000) {
          bytes += chunk.bytes.count
        }
        download.checkInvariants()
      }
    }
    return (roundTrips, bytes, window)
  }

  @Test func aRaftSnapshotDownloadKeepsUpToEightMiBOfChunksInFlight() throws {
    let (roundTrips, bytes, window) = try download(32 << 20)
    #expect(roundTrips <= 10 && bytes == 32 << 20 && window * Self.chunkBytes == 8 << 20)
  }

  @Test func aRaftSnapshotDownloadRequestsFewerChunksAtOnceAfterResourceExhaustedResponses() throws {
    let (_, bytes, window) = try download(8 << 20 + 5, accepted: 3)
    #expect(bytes == 8 << 20 + 5 && window <= 6)
  }
}
