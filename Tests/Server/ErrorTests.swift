// Checks the exact code and text of every etcd error that the implemented calls can return, over a real socket.
import NeedletailClient
import NeedletailMVCC
import NeedletailTransport
import Testing

/// A request and its expected error.
private struct Refusal {
  let method: NeedletailTransport.Method
  let body: Bytes
  let code: StatusCode
  let text: String

  init(_ method: NeedletailTransport.Method, _ body: Bytes, _ code: StatusCode, _ text: String) {
    self.method = method
    self.body = body
    self.code = code
    self.text = text
  }
}

private enum Text {
  static let key = "etcdserver: key is not provided"
  static let noKey = "etcdserver: key not found"
  static let value = "etcdserver: value is provided"
  static let leaseGiven = "etcdserver: lease is provided"
  static let noLease = "etcdserver: requested lease not found"
  static let sort = "etcdserver: invalid sort option"
  static let future = "etcdserver: mvcc: required revision is a future revision"
  static let compacted = "etcdserver: mvcc: required revision has been compacted"
  static let operations = "etcdserver: too many operations in txn request"
  static let duplicate = "etcdserver: duplicate key given in txn request"
  static let large = "etcdserver: request is too large"
  static let noSpace = "etcdserver: mvcc: database space exceeded"
  static let corrupt = "etcdserver: corrupt cluster"
}

@Suite(.serialized) struct ErrorTests {
  private static let key: Bytes = [107]

  private static func put(_ adjust: (inout PutRequest) -> Void = { _ in }) -> PutRequest {
    var request = PutRequest(key: key, value: [1])
    adjust(&request)
    return request
  }

  private static func range(_ adjust: (inout RangeRequest) -> Void = { _ in }) -> RangeRequest {
    var request = RangeRequest(.key(key))
    adjust(&request)
    return request
  }

  /// A range request with sort order 9, which etcd does not define.
  private static let badSort: Bytes = [0x0a, 1, 107, 0x28, 9]

  private static let ranges = [
    Refusal(.range, [], .invalidArgument, Text.key),
    Refusal(.range, [0x12, 1, 0], .invalidArgument, Text.key),
    Refusal(.range, badSort, .invalidArgument, Text.sort),
    Refusal(.range, [0x0a, 1, 107, 0x30, 9], .invalidArgument, Text.sort),
    Refusal(.range, range { $0.revision = 100 }.encoded(), .outOfRange, Text.future),
    Refusal(.range, range { $0.revision = 4 }.encoded(), .outOfRange, Text.compacted),
  ]

  private static let writes = [
    Refusal(.put, [], .invalidArgument, Text.key),
    Refusal(.put, put { $0.ignoreValue = true }.encoded(), .invalidArgument, Text.value),
    Refusal(
      .put,
      put {
        $0.ignoreLease = true
        $0.lease = 5
      }.encoded(), .invalidArgument, Text.leaseGiven),
    Refusal(
      .put,
      put {
        $0.key = [1]
        $0.value = []
        $0.ignoreValue = true
      }.encoded(), .invalidArgument, Text.noKey),
    Refusal(
      .put,
      put {
        $0.key = [1]
        $0.ignoreLease = true
      }.encoded(), .invalidArgument, Text.noKey),
    Refusal(.put, put { $0.lease = 77 }.encoded(), .notFound, Text.noLease),
    Refusal(.put, put { $0.value = Bytes(repeating: 1, count: 1_600_000) }.encoded(), .invalidArgument, Text.large),
    Refusal(.deleteRange, [], .invalidArgument, Text.key),
    Refusal(.compact, CompactionRequest(100).encoded(), .outOfRange, Text.future),
    Refusal(.compact, CompactionRequest(5).encoded(), .outOfRange, Text.compacted),
    Refusal(.compact, CompactionRequest(0).encoded(), .outOfRange, Text.compacted),
    Refusal(.compact, CompactionRequest(-1).encoded(), .outOfRange, Text.compacted),
  ]

  private static func txn(_ operations: [TxnOperation], if compares: [Compare] = []) -> Bytes {
    TxnRequest(if: compares, then: operations).encoded()
  }

  private static var transactions: [Refusal] {
    let many = (0..<129).map { i in TxnOperation.put(put { $0.key = [UInt8(i)] }) }
    let gets = (0..<100).map { _ in TxnOperation.range(range()) }
    let missing = TxnOperation.put(
      put {
        $0.key = [1]
        $0.value = []
        $0.ignoreValue = true
      })
    return [
      Refusal(.txn, txn(many), .invalidArgument, Text.operations),
      Refusal(.txn, txn(gets + [.txn(TxnRequest(then: gets))]), .invalidArgument, Text.operations),
      Refusal(.txn, txn([.put(put()), .put(put())]), .invalidArgument, Text.duplicate),
      Refusal(
        .txn, txn([.put(put()), .deleteRange(DeleteRangeRequest(.prefix(key)))]), .invalidArgument, Text.duplicate),
      Refusal(.txn, txn([.put(put()), .txn(TxnRequest(else: [.put(put())]))]), .invalidArgument, Text.duplicate),
      Refusal(.txn, txn([], if: [Compare(.key([]), .equal, .version(0))]), .invalidArgument, Text.key),
      Refusal(.txn, txn([.put(put { $0.key = [] })]), .invalidArgument, Text.key),
      Refusal(.txn, txn([.range(range { $0.keys = .key([]) })]), .invalidArgument, Text.key),
      Refusal(.txn, txn([.deleteRange(DeleteRangeRequest(.key([])))]), .invalidArgument, Text.key),
      Refusal(.txn, txn([.put(put { $0.ignoreValue = true })]), .invalidArgument, Text.value),
      Refusal(
        .txn,
        txn([
          .put(
            put {
              $0.ignoreLease = true
              $0.lease = 5
            })
        ]), .invalidArgument, Text.leaseGiven),
      Refusal(.txn, txn([missing]), .invalidArgument, Text.noKey),
      Refusal(.txn, txn([.put(put { $0.lease = 77 })]), .notFound, Text.noLease),
      Refusal(.txn, txn([.put(put()), .range(range { $0.revision = 100 })]), .outOfRange, Text.future),
      Refusal(.txn, txn([.range(range { $0.revision = 100 })]), .outOfRange, Text.future),
      Refusal(.txn, txn([.put(put()), .range(range { $0.revision = 4 })]), .outOfRange, Text.compacted),
      Refusal(.txn, txn([.range(range { $0.revision = -1 })]), .outOfRange, Text.compacted),
      // success {request_range} with an invalid sort order.
      Refusal(.txn, [0x12, 7, 0x0a, 5] + badSort, .invalidArgument, Text.sort),
    ]
  }

  private static let leases = [
    Refusal(
      .leaseGrant, LeaseGrantRequest(ttl: 10, id: 5).encoded(), .failedPrecondition,
      "etcdserver: lease already exists"),
    Refusal(
      .leaseGrant, LeaseGrantRequest(ttl: 9_000_000_001, id: 6).encoded(), .outOfRange,
      "etcdserver: too large lease TTL"),
    Refusal(.leaseRevoke, LeaseRequest(77).encoded(), .notFound, Text.noLease),
  ]

  private static let maintenance = [
    Refusal(.hashKV, HashKVRequest(100).encoded(), .outOfRange, Text.future),
    Refusal(.hashKV, HashKVRequest(4).encoded(), .outOfRange, Text.compacted),
    Refusal(.alarm, [0x08, 7], .invalidArgument, "needletail: unknown alarm action 7"),
    Refusal(.alarm, [0x18, 7], .invalidArgument, "needletail: unknown alarm type 7"),
  ]

  private static let alarmed = [
    Refusal(.put, put().encoded(), .resourceExhausted, Text.noSpace),
    Refusal(.txn, txn([.put(put())]), .resourceExhausted, Text.noSpace),
    Refusal(.leaseGrant, LeaseGrantRequest(ttl: 10, id: 9).encoded(), .resourceExhausted, Text.noSpace),
  ]

  private static let corrupted = [
    Refusal(.put, put().encoded(), .dataLoss, Text.corrupt),
    Refusal(.deleteRange, DeleteRangeRequest(.key(key)).encoded(), .dataLoss, Text.corrupt),
    Refusal(.txn, txn([.put(put())]), .dataLoss, Text.corrupt),
    Refusal(.compact, CompactionRequest(6).encoded(), .dataLoss, Text.corrupt),
    Refusal(.leaseGrant, LeaseGrantRequest(ttl: 10, id: 9).encoded(), .dataLoss, Text.corrupt),
    Refusal(.leaseRevoke, LeaseRequest(5).encoded(), .dataLoss, Text.corrupt),
  ]

  /// Sends one request at a time and reads its response.
  private final class Connection {
    private let socket: PlainSocket
    private var stream: UInt32 = 0

    init(_ server: RunningServer) throws {
      socket = try PlainSocket(server.port)
      try socket.send(preface)
      _ = try socket.frame()
    }

    func call(_ method: NeedletailTransport.Method, _ body: Bytes) throws -> (status: StatusCode, body: Bytes) {
      stream += 1
      try socket.send(frame(method, body, stream: stream))
      let (header, answer) = try socket.frame()
      #expect(header.stream == stream)
      return (header.code, answer)
    }

    func succeed(_ method: NeedletailTransport.Method, _ body: Bytes) throws {
      let answer = try call(method, body)
      try #require(answer.status == .ok, "\(method): \(String(decoding: answer.body, as: UTF8.self))")
    }

    func check(_ refusals: [Refusal]) throws {
      for (at, refusal) in refusals.enumerated() {
        let answer = try call(refusal.method, refusal.body)
        let text = String(decoding: answer.body, as: UTF8.self)
        #expect(
          answer.status == refusal.code && text == refusal.text,
          "\(refusal.method) number \(at): \(answer.status) \(text)")
      }
    }
  }

  @Test(arguments: NativeFrontendTests.kinds) func everyErrorHasItsCodeAndText(_ kind: ReactorKind) throws {
    let server = try RunningServer(kind)
    defer { server.stop() }
    let connection = try Connection(server)
    // A store that was never compacted accepts revision 0, once.
    try connection.succeed(.compact, CompactionRequest(0).encoded())
    try connection.check([Refusal(.compact, CompactionRequest(0).encoded(), .outOfRange, Text.compacted)])
    for _ in 0..<9 { try connection.succeed(.put, ErrorTests.put().encoded()) }
    try connection.succeed(.leaseGrant, LeaseGrantRequest(ttl: 10_000, id: 5).encoded())
    try connection.succeed(.compact, CompactionRequest(5).encoded())
    for refusals in [
      ErrorTests.ranges, ErrorTests.writes, ErrorTests.transactions, ErrorTests.leases, ErrorTests.maintenance,
    ] {
      try connection.check(refusals)
    }
    let id = server.node.store.identity.memberID
    for (kind, refusals) in [(Int32(1), ErrorTests.alarmed), (2, ErrorTests.corrupted)] {
      try connection.succeed(.alarm, AlarmRequest(.activate, AlarmMember(memberID: id, alarm: kind)).encoded())
      try connection.check(refusals)
    }
    // No rejected request changed the store.
    let answer = try connection.call(.range, ErrorTests.range().encoded())
    #expect(try answer.body.withUnsafeBytes { try RangeResponse($0) }.header.revision == 10)
  }

  @Test func tooManyPendingBytesAndOversizedResponsesAreRejected() throws {
    let server = try RunningServer(.auto) {
      $0.consensus.pendingBytesLimit = 100_000
      $0.responseLimit = 200_000
    }
    defer { server.stop() }
    let connection = try Connection(server)
    let busy = "etcdserver: too many requests"
    let large = ErrorTests.put { $0.value = Bytes(repeating: 1, count: 100_001) }
    try connection.check([Refusal(.put, large.encoded(), .unknown, busy)])
    for i in 0..<3 {
      let value = Bytes(repeating: 1, count: 90_000)
      try connection.succeed(.put, PutRequest(key: [UInt8(i)], value: value).encoded())
    }
    let everything = TxnOperation.range(RangeRequest(.all))
    let tooLarge = "needletail: the response is larger than 200000 bytes; set a limit on the range"
    try connection.check([
      Refusal(.txn, ErrorTests.txn([everything]), .resourceExhausted, tooLarge),
      Refusal(.txn, ErrorTests.txn([.put(ErrorTests.put()), everything]), .resourceExhausted, tooLarge),
    ])
    let answer = try connection.call(.range, ErrorTests.range().encoded())
    let found = try answer.body.withUnsafeBytes { try RangeResponse($0) }
    #expect(found.kvs.isEmpty && found.header.revision == 4, "nothing was put")
    // The connection and the server still work.
    try connection.succeed(.put, ErrorTests.put().encoded())
  }

  @Test func aStoppedServerRejectsProposalsAsUnavailable() throws {
    let directory = try TemporaryDirectory()
    let running = try RunningNode(directory.path)
    running.node.stop()
    let refusal = #expect(throws: StatusError.self) { _ = try running.propose(put: [1], [1]) }
    #expect(refusal?.code == .unavailable && refusal?.message == "etcdserver: server stopped")
  }
}
