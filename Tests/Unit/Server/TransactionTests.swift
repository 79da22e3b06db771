// Transactions on a node. Read-only ones bypass the log, the others are durable like any write, and malformed ones are
// rejected.
import Foundation
import NeedletailBackend
import NeedletailSystem
import NeedletailClient
import NeedletailMVCC
import NeedletailMember
import NeedletailTransport
import Testing

extension RunningNode {
  /// Returns the response, and whether it bypassed the log.
  func txn(_ body: Bytes) throws -> (response: NodeResponse, isDirect: Bool) {
    let address = sink.address()
    let reader = try node.server.makeReader()
    defer { reader.free() }
    var out = OutBuffer()
    defer { out.free() }
    do {
      let isDirect = try body.withUnsafeBytes { body in
        defer { reader.unpin() }
        return try node.server.txn(body, pin: { reader.pin() }, reply: address, into: &out)
      }
      if isDirect { return (NodeResponse(status: .ok, body: Bytes(out.bytes)), true) }
    } catch let error as StatusError {
      return (NodeResponse(status: error.code, body: Bytes(error.message.utf8)), true)
    }
    return (try #require(sink.wait(for: address)), false)
  }

  func txn(_ request: TxnRequest) throws -> TxnResponse {
    let response = try txn(request.encoded()).response
    try #require(response.status == .ok, "\(response.text)")
    return try response.body.withUnsafeBytes { try TxnResponse($0) }
  }
}

@Suite struct TransactionTests {
  private func put(_ key: String, _ value: String) -> TxnOperation {
    .put(PutRequest(key: Bytes(key.utf8), value: Bytes(value.utf8)))
  }

  private func get(_ key: String) -> TxnOperation { .range(RangeRequest(.key(Bytes(key.utf8)))) }

  @Test func writeTransactionsGoThroughTheRaftLogAndReadOnlyOnesBypassTheLog() throws {
    let directory = try TemporaryDirectory()
    let running = try RunningNode(directory.path)
    let swap = TxnRequest(
      if: [Compare(.key([97]), .equal, .version(0))], then: [put("a", "first"), get("a")], else: [get("a")])
    let first = try running.txn(swap)
    #expect(first.succeeded && first.header.revision == 2 && first.header.raftTerm == 1)
    guard case .range(let seen) = first.responses[1] else { throw RecoveryError.badEntry(index: 0, why: "no range") }
    #expect(seen.kvs.first?.value == Bytes("first".utf8))
    let second = try running.txn(swap)
    #expect(!second.succeeded && second.header.revision == 2)
    let nested = TxnRequest(then: [
      put("b", "1"),
      .txn(TxnRequest(if: [Compare(.prefix([97]), .greater, .value(Bytes("a".utf8)))], then: [put("c", "2")])),
    ])
    #expect(try running.txn(nested).header.revision == 3)
    let applied = running.node.status.applied.load(ordering: .relaxed)
    #expect(applied == 4, "three, behind the leader's own")
    // A read-only transaction bypasses the log.
    let reads = TxnRequest(then: [get("a"), .txn(TxnRequest(then: [get("b")]))])
    let (response, isDirect) = try running.txn(reads.encoded())
    #expect(isDirect && response.status == .ok)
    #expect(running.node.status.applied.load(ordering: .relaxed) == applied)
    let before = try running.everything()
    #expect(before.count == 3)
    running.node.stop()
    let again = try RunningNode(directory.path)
    #expect(try again.everything() == before)
    #expect(try again.range([99]).kvs.first?.modRevision == 3)
    again.node.stop()
  }

  @Test func transactionErrorsHaveEtcdsCodesAndTexts() throws {
    let directory = try TemporaryDirectory()
    let running = try RunningNode(directory.path) { $0.txnOperationsMax = 4 }
    defer { running.node.stop() }
    func expect(
      _ request: TxnRequest, _ code: StatusCode, _ text: String, location: SourceLocation = #_sourceLocation
    ) throws {
      let response = try running.txn(request.encoded()).response
      #expect(response == NodeResponse(status: code, body: Bytes(text.utf8)), sourceLocation: location)
    }
    let many = (0..<5).map { put("k\($0)", "") }
    try expect(TxnRequest(then: many), .invalidArgument, "etcdserver: too many operations in txn request")
    try expect(
      TxnRequest(then: [put("a", "1"), put("a", "2")]), .invalidArgument,
      "etcdserver: duplicate key given in txn request")
    try expect(
      TxnRequest(if: [Compare(.key([]), .equal, .version(0))]), .invalidArgument, "etcdserver: key is not provided")
    var range = RangeRequest(.key([97]))
    range.revision = 9
    try expect(
      TxnRequest(then: [.range(range)]), .outOfRange, "etcdserver: mvcc: required revision is a future revision")
    try expect(
      TxnRequest(then: [.range(range), put("a", "")]), .outOfRange,
      "etcdserver: mvcc: required revision is a future revision")
    var leased = PutRequest(key: [97], value: [])
    leased.lease = 5
    try expect(TxnRequest(then: [.put(leased)]), .notFound, "etcdserver: requested lease not found")
    leased.lease = 0
    leased.ignoreValue = true
    try expect(TxnRequest(then: [.put(leased)]), .invalidArgument, "etcdserver: key not found")
    #expect(try running.range([97]).header.revision == 1)
    // An invalid sort option and an empty operation are rejected, even in a branch that would not run.
    let badSort: Bytes = [0x1a, 7, 0x0a, 5, 0x0a, 1, 97, 0x28, 9]
    #expect(try running.txn(badSort).response.text == "etcdserver: invalid sort option")
    #expect(try running.txn([0x1a, 0]).response.text == "etcdserver: key not found")
  }

  /// An empty operation takes four bytes in a request and hundreds in memory, so operations are counted before they are
  /// allocated. The count includes nested lists, each of which is within the limit by itself.
  @Test func tooManyNestedOperationsAreRejectedWhileATransactionIsParsed() throws {
    let directory = try TemporaryDirectory()
    let running = try RunningNode(directory.path) { $0.txnOperationsMax = 64 }
    defer { running.node.stop() }
    func nested(_ widths: [Int]) -> TxnRequest {
      guard let width = widths.first else { return TxnRequest() }
      return TxnRequest(then: [TxnOperation](repeating: .txn(nested(Array(widths.dropFirst()))), count: width))
    }
    #expect(try running.txn(nested([15, 15, 15]).encoded()).response.status == .ok)
    let rejected = try running.txn(nested([20, 20, 20]).encoded()).response
    #expect(rejected.text == "etcdserver: too many operations in txn request")
    let conditions = [Compare](repeating: Compare(.key([1]), .equal, .version(0)), count: 420)
    for body in [nested([20, 20]).encoded(), TxnRequest(if: conditions).encoded()] {
      #expect(throws: ProtoError.tooManyParts) {
        try body.withUnsafeBytes { _ = try Transaction(parsing: $0, partsMax: 419) }
      }
      #expect(throws: Never.self) { try body.withUnsafeBytes { _ = try Transaction(parsing: $0, partsMax: 420) } }
    }
  }

  /// A transaction that scans many records gets its normal response from a thread that blocks no other request. Beyond
  /// the scan limit it is rejected.
  @Test func aLongReadOnlyTxnRunsOffTheReactorAndOneOverTheScanLimitIsRejected() throws {
    let directory = try TemporaryDirectory()
    let running = try RunningNode(directory.path) { ($0.reads.inlineRecords, $0.reads.transactionRecords) = (50, 500) }
    defer { running.node.stop() }
    for i in 0..<100 { _ = try running.put(Bytes("k\(i)".utf8), [1]) }
    func reading(_ times: Int, _ adjust: (inout RangeRequest) -> Void = { _ in }) -> TxnRequest {
      var range = RangeRequest(.all)
      adjust(&range)
      return TxnRequest(then: [TxnOperation](repeating: .range(range), count: times))
    }
    #expect(try running.txn(reading(20) { $0.limit = 1 }.encoded()).isDirect)
    let (response, isDirect) = try running.txn(reading(3).encoded())
    #expect(!isDirect && response.status == .ok)
    let decoded = try response.body.withUnsafeBytes { try TxnResponse($0) }
    #expect(decoded.header.revision == 101 && decoded.responses.count == 3)
    guard case .range(let last) = decoded.responses[2] else { throw RecoveryError.badEntry(index: 0, why: "no range") }
    #expect(last.count == 100 && last.kvs.count == 100)
    let rejection = StatusError(MVCCError.scanLimitExceeded(limit: 500))
    #expect(
      try running.txn(reading(6).encoded()).response
        == NodeResponse(status: .resourceExhausted, body: Bytes(rejection.message.utf8)))
  }

  /// The stack depth stays bounded, however deeply a request nests.
  @Test func aTransactionNestedTooDeeplyIsRejected() throws {
    let directory = try TemporaryDirectory()
    let running = try RunningNode(directory.path)
    defer { running.node.stop() }
    var request = TxnRequest(then: [get("a")])
    for _ in 0..<126 { request = TxnRequest(then: [.txn(request)]) }
    #expect(try running.txn(request).succeeded)
    var body = request.encoded()
    for depth in 0..<20_000 where body.count < 1 << 20 {
      var outer = Bytes()
      for tag in [UInt8(0x22), 0x12] {
        var length = UInt64((outer.isEmpty ? body : outer).count)
        var head: Bytes = [tag]
        while length >= 128 {
          head.append(UInt8(truncatingIfNeeded: length) | 128)
          length >>= 7
        }
        outer = head + [UInt8(length)] + (outer.isEmpty ? body : outer)
      }
      body = outer
      if depth == 200 || depth % 1000 == 999 {
        #expect(try running.txn(body).response.text == "etcdserver: too many operations in txn request")
      }
    }
  }

  /// Random bytes, and valid transactions with a flipped bit, succeed or are rejected. The node keeps running.
  @Test(arguments: seeds(3)) func randomOrBitFlippedTxnRequestsNeitherStopTheServerNorPreventItsRestart(seed: UInt64)
    throws
  {
    var generator = SeededGenerator(seed)
    let directory = try TemporaryDirectory()
    let running = try RunningNode(directory.path)
    let request = TxnRequest(
      if: [Compare(.range([97], end: [99]), .less, .value([1])), Compare(.key([98]), .notEqual, .lease(3))],
      then: [put("a", "1"), .deleteRange(DeleteRangeRequest(.prefix([98]))), .txn(TxnRequest(then: [get("z")]))],
      else: [get("a"), put("q", "2")])
    let valid = request.encoded()
    var (answered, rejected) = (0, 0)
    for _ in 0..<3000 {
      var body = valid
      if Int.random(in: 0..<4, using: &generator) == 0 {
        body = (0..<Int.random(in: 0...60, using: &generator)).map { _ in .random(in: 0...255, using: &generator) }
      } else {
        let bit = Int.random(in: 0..<(body.count * 8), using: &generator)
        body[bit / 8] ^= 1 << UInt8(bit % 8)
      }
      let response = try running.txn(body).response
      if response.status == .ok { answered += 1 } else { rejected += 1 }
    }
    #expect(answered > 100 && rejected > 100)
    #expect(running.failures.all.isEmpty)
    running.node.stop()
    // The node restarts with the entries that it applied.
    let again = try RunningNode(directory.path)
    again.node.stop()
  }
}
