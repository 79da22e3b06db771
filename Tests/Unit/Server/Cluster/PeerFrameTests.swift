// Peer messages: intact, truncated at every byte, and corrupted at every byte.
import NeedletailMessages
import NeedletailRaft
import Testing

@testable import NeedletailMember

@Suite struct PeerFrameTests {
  private var message: Message {
    Message(
      .append, to: 2, from: 1, term: 7, logTerm: 6, index: 41,
      entries: [Entry(term: 7, index: 42, data: Array(0..<100)), Entry(term: 7, index: 43, data: [])], commit: 40,
      context: [9, 8])
  }

  private func body(_ message: Message) -> [UInt8] {
    var out: [UInt8] = []
    PeerFrame.write(message, to: &out)
    return out
  }

  @Test func raftMessagesAreUnchangedByEncodingAndDecoding() throws {
    #expect(try PeerFrame.readMessage(body(message)[...]) == message)
    let snapshot = Message(.snapshot, to: 2, from: 1, term: 7, snapshot: Snapshot(index: 5, term: 3))
    #expect(try PeerFrame.readMessage(body(snapshot)[...]) == snapshot)
  }

  @Test func decodingARaftMessageRejectsTruncationAndTrailingBytes() {
    let whole = body(message)
    for count in 0..<whole.count {
      #expect(throws: PeerError.self) { try PeerFrame.readMessage(whole[..<count]) }
    }
    #expect(throws: PeerError.self) { try PeerFrame.readMessage((whole + [0])[...]) }
  }

  @Test func aFlippedBitInAPeerFrameIsDetected() throws {
    var frame: [UInt8] = []
    PeerFrame.append(.message, 3, to: &frame) { PeerFrame.write(message, to: &$0) }
    func next(_ bytes: [UInt8]) throws(PeerError) -> (kind: PeerFrame.Kind, body: Range<Int>)? {
      try PeerFrame.next(bytes, at: 0, number: 3, bodyMax: 1 << 16)
    }
    let found = try #require(try next(frame))
    #expect(found.kind == .message && found.body == 16..<frame.count)
    for count in 0..<frame.count { #expect(try next(Array(frame[..<count])) == nil) }
    // The zero bytes in the header are reserved for later releases.
    for place in frame.indices where !(5..<8).contains(place) {
      var bytes = frame
      bytes[place] ^= 1
      let result = Result { () throws(PeerError) in try next(bytes) }
      if case .success(let found?) = result { #expect(found.kind != .message, "byte \(place)") }
    }
  }

  private func bytes(_ message: PeerMessage) -> [UInt8] {
    var out: [UInt8] = []
    message.write(to: &out)
    return out
  }

  @Test func aHelloMayEndAfterItsMembersOrItsOriginAndHaveFurtherFields() throws {
    var hello = PeerHello(clusterID: 1, from: 2, to: 3)
    (hello.channel, hello.incarnation, hello.diskID, hello.members) = (.data, 4, 5, [6, 7])
    var first = hello
    (first.versions, hello.origin) = (1...1, 9)
    let whole = bytes(.hello(hello))
    #expect(try PeerMessage(.hello, whole[..<47]) == .hello(first))
    #expect(try PeerMessage(.hello, whole[..<57]) == .hello(hello))
    #expect(try PeerMessage(.hello, (whole + [1, 2, 3])[...]) == .hello(hello))
    for count in 0..<whole.count where count != 47 && count != 57 {
      #expect(throws: PeerError.self) { try PeerMessage(.hello, whole[..<count]) }
    }
    #expect(throws: PeerError.self) { try PeerMessage(.hello, whole[..<47] + [2, 1] + whole[49...]) }
  }

  @Test func theFramesOfReadsAreUnchangedByEncodingAndRejectTruncation() throws {
    let head = LeaseOffer.Head(term: 1, serial: 2, sent_ns: 3, floor: 4)
    var renewal = PeerRequest(number: 7, .leaseKeepAlive, [])
    (renewal.envelope, renewal.term) = (.init(caller: .server, remaining_ns: 5), 6)
    let frames: [PeerMessage] = [
      .readQuery(round: 7), .readResponse(ReadResponse(round: 7, term: 8)), .request(renewal),
      .readResponse(ReadResponse(round: 7, term: 8, index: .init(committed: 9, voters: .init([1, 2]), isFinal: true))),
      .leaseOffer(LeaseOffer(head: head)),
      .leaseOffer(LeaseOffer(head: head, grant: .init(incarnation: 5, stamp_ns: 6, duration_ns: 7))),
      .leaseReply(LeaseReply(offer: head, promise_ns: 5, incarnation: 6, stamp_ns: 7, wantsGrant: true)),
    ]
    for frame in frames {
      let whole = bytes(frame)
      #expect(try PeerMessage(frame.kind, whole[...]) == frame)
      for count in 0..<whole.count { #expect(throws: PeerError.self) { try PeerMessage(frame.kind, whole[..<count]) } }
    }
    let noVoters = ReadResponse(round: 7, term: 8, index: .init(committed: 9, voters: .init(), isFinal: false))
    #expect(throws: PeerError.self) { try PeerMessage(.readResponse, bytes(.readResponse(noVoters))[...]) }
  }

  @Test func aForwardedRequestCarriesTheIdentityOfItsCaller() throws {
    var request = PeerRequest(number: 7, .memberRemove, [8, 1])
    #expect(bytes(.request(request)).count == 18, "without an envelope")
    for caller in [Proposer.nobody, .server, .user(Caller(.jwt, Array("ann".utf8), revision: 12))] {
      request.envelope = PeerRequest.Envelope(caller: caller, remaining_ns: 5)
      let whole = bytes(.request(request))
      #expect(try PeerMessage(.request, whole[...]) == .request(request))
      for count in 0..<whole.count - 2 {
        #expect(throws: PeerError.self) { try PeerMessage(.request, whole[..<count]) }
      }
    }
    let rejection = PeerMessage.rejection(PeerRejection(.wiped, "gone"))
    #expect(try PeerMessage(.rejection, bytes(rejection)[...]) == rejection)
  }
}
