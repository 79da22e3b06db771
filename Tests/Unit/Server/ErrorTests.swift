// Checks the exact code and text of every etcd error that the implemented calls can return, over a real socket.
import NeedletailClient
import NeedletailMVCC
import NeedletailTransport
import Testing

/// A request and its expected error.
private struct Rejection {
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
    Rejection(.range, [], .invalidArgument, Text.key),
    Rejection(.range, [0x12, 1, 0], .invalidArgument, Text.key),
    Rejection(.range, badSort, .invalidArgument, Text.sort),
    Rejection(.range, [0x0a, 1, 107, 0x30, 9], .invalidArgument, Text.sort),
    Rejection(.range, range { $0.revision = 100 }.encoded(), .outOfRange, Text.future),
    Rejection(.range, range { $0.revision = 4 }.encoded(), .outOfRange, Text.compacted),
  ]

  private static let writes = [
    Rejection(.put, [], .invalidArgument, Text.key),
    Rejection(.put, put { $0.ignoreValue = true }.encoded(), .invalidArgument, Text.value),
    Rejection(
      .put,
      put {
        $0.ignoreLease = true
        $0.lease = 5
      }.encoded(), .invalidArgument, Text.leaseGiven),
    Rejection(
      .put,
      put {
        $0.key = [1]
        $0.value = []
        $0.ignoreValue = true
      }.encoded(), .invalidArgument, Text.noKey),
    Rejection(
      .put,
      put {
        $0.key = [1]
        $0.ignoreLease = true
      }.encoded(), .invalidArgument, Text.noKey),
    Rejection(.put, put { $0.lease = 77 }.encoded(), .notFound, Text.noLease),
    Rejection(.put, put { $0.value = Bytes(repeating: 1, count: 1_600_000) }.encoded(), .invalidArgument, Text.large),
    Rejection(.deleteRange, [], .invalidArgument, Text.key),
    Rejection(.compact, CompactionRequest(100).encoded(), .outOfRange, Text.future),
    Rejection(.compact, CompactionRequest(5).encoded(), .outOfRange, Text.compacted),
    Rejection(.compact, CompactionRequest(0).encoded(), .outOfRange, Text.compacted),
    Rejection(.compact, CompactionRequest(-1).encoded(), .outOfRange, Text.compacted),
  ]

  private static func txn(_ operations: [TxnOperation], if compares: [Compare] = []) -> Bytes {
    TxnRequest(if: compares, then: operations).encoded()
  }

  private static var transactions: [Rejection] {
    let many = (0..<129).map { i in TxnOperation.put(put { $0.key = [UInt8(i)] }) }
    let gets = (0..<100).map { _ in TxnOperation.range(range()) }
    let missing = TxnOperation.put(
      put {
        $0.key = [1]
        $0.value = []
        $0.ignoreValue = true
      })
    return [
      Rejection(.txn, txn(many), .invalidArgument, Text.operations),
      Rejection(.txn, txn(gets + [.txn(TxnRequest(then: gets))]), .invalidArgument, Text.operations),
      Rejection(.txn, txn([.put(put()), .put(put())]), .invalidArgument, Text.duplicate),
      Rejection(
        .txn, txn([.put(put()), .deleteRange(DeleteRangeRequest(.prefix(key)))]), .invalidArgument, Text.duplicate),
      Rejection(.txn, txn([.put(put()), .txn(TxnRequest(else: [.put(put())]))]), .invalidArgument, Text.duplicate),
      Rejection(.txn, txn([], if: [Compare(.key([]), .equal, .version(0))]), .invalidArgument, Text.key),
      Rejection(.txn, txn([.put(put { $0.key = [] })]), .invalidArgument, Text.key),
      Rejection(.txn, txn([.range(range { $0.keys = .key([]) })]), .invalidArgument, Text.key),
      Rejection(.txn, txn([.deleteRange(DeleteRangeRequest(.key([])))]), .invalidArgument, Text.key),
      Rejection(.txn, txn([.put(put { $0.ignoreValue = true })]), .invalidArgument, Text.value),
      Rejection(
        .txn,
        txn([
          .put(
            put {
              $0.ignoreLease = true
              $0.lease = 5
            })
        ]), .invalidArgument, Text.leaseGiven),
      Rejection(.txn, txn([missing]), .invalidArgument, Text.noKey),
      Rejection(.txn, txn([.put(put { $0.lease = 77 })]), .notFound, Text.noLease),
      Rejection(.txn, txn([.put(put()), .range(range { $0.revision = 100 })]), .outOfRange, Text.future),
      Rejection(.txn, txn([.range(range { $0.revision = 100 })]), .outOfRange, Text.future),
      Rejection(.txn, txn([.put(put()), .range(range { $0.revision = 4 })]), .outOfRange, Text.compacted),
      Rejection(.txn, txn([.range(range { $0.revision = -1 })]), .outOfRange, Text.compacted),
      // success {request_range} with an invalid sort order.
      Rejection(.txn, [0x12, 7, 0x0a, 5] + badSort, .invalidArgument, Text.sort),
    ]
  }

  private static let leases = [
    Rejection(
      .leaseGrant, LeaseGrantRequest(ttl: 10, id: 5).encoded(), .failedPrecondition,
      "etcdserver: lease already exists"),
    Rejection(
      .leaseGrant, LeaseGrantRequest(ttl: 9_000_000_001, id: 6).encoded(), .outOfRange,
      "etcdserver: too large lease TTL"),
    Rejection(.leaseRevoke, LeaseRequest(77).encoded(), .notFound, Text.noLease),
  ]

  private static let maintenance = [
    Rejection(.hashKV, HashKVRequest(100).encoded(), .outOfRange, Text.future),
    Rejection(.hashKV, HashKVRequest(4).encoded(), .outOfRange, Text.compacted),
    Rejection(.alarm, [0x08, 7], .invalidArgument, "needletail: unknown alarm action 7"),
    Rejection(.alarm, [0x18, 7], .invalidArgument, "needletail: unknown alarm type 7"),
  ]

  private static let alarmed = [
    Rejection(.put, put().encoded(), .resourceExhausted, Text.noSpace),
    Rejection(.txn, txn([.put(put())]), .resourceExhausted, Text.noSpace),
    Rejection(.leaseGrant, LeaseGrantRequest(ttl: 10, id: 9).encoded(), .resourceExhausted, Text.noSpace),
  ]

  private static let corrupted = [
    Rejection(.put, put().encoded(), .dataLoss, Text.corrupt),
    Rejection(.deleteRange, DeleteRangeRequest(.key(key)).encoded(), .dataLoss, Text.corrupt),
    Rejection(.txn, txn([.put(put())]), .dataLoss, Text.corrupt),
    Rejection(.compact, CompactionRequest(6).encoded(), .dataLoss, Text.corrupt),
    Rejection(.leaseGrant, LeaseGrantRequest(ttl: 10, id: 9).encoded(), .dataLoss, Text.corrupt),
    Rejection(.leaseRevoke, LeaseRequest(5).encoded(), .dataLoss, Text.corrupt),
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
      let (header, response) = try socket.frame()
      #expect(header.stream == stream)
      return (header.code, response)
    }

    func succeed(_ method: NeedletailTransport.Method, _ body: Bytes) throws {
      let response = try call(method, body)
      try #require(response.status == .ok, "\(method): \(String(decoding: response.body, as: UTF8.self))")
    }

    func check(_ rejections: [Rejection]) throws {
      for (at, rejection) in rejections.enumerated() {
        let response = try call(rejection.method, rejection.body)
        let text = String(decoding: response.body, as: UTF8.self)
        #expect(
          response.status == rejection.code && text == rejection.text,
          "\(rejection.method) number \(at): \(response.status) \(text)")
      }
    }
  }

  @Test(arguments: NativeFrontendTests.kinds)
  func invalidRequestsFailWithEtcdStyleStatusCodesAndMessagesAndLeaveTheRevisionUnchanged(
    _ kind: ReactorKind
  ) throws {
    let server = try RunningServer(kind)
    defer { server.stop() }
    let connection = try Connection(server)
    // A store that was never compacted accepts revision 0, once.
    try connection.succeed(.compact, CompactionRequest(0).encoded())
    try connection.check([Rejection(.compact, CompactionRequest(0).encoded(), .outOfRange, Text.compacted)])
    for _ in 0..<9 { try connection.succeed(.put, ErrorTests.put().encoded()) }
    try connection.succeed(.leaseGrant, LeaseGrantRequest(ttl: 10_000, id: 5).encoded())
    try connection.succeed(.compact, CompactionRequest(5).encoded())
    for rejections in [
      ErrorTests.ranges, ErrorTests.writes, ErrorTests.transactions, ErrorTests.leases, ErrorTests.maintenance,
    ] {
      try connection.check(rejections)
    }
    let id = server.node.store.identity.memberID
    for (kind, rejections) in [(Int32(1), ErrorTests.alarmed), (2, ErrorTests.corrupted)] {
      try connection.succeed(.alarm, AlarmRequest(.activate, AlarmMember(memberID: id, alarm: kind)).encoded())
      try connection.check(rejections)
    }
    // No rejected request changed the store.
    let response = try connection.call(.range, ErrorTests.range().encoded())
    #expect(try response.body.withUnsafeBytes { try RangeResponse($0) }.header.revision == 10)
  }

  @Test func aPutOverThePendingBytesLimitAndATxnOverTheResponseSizeLimitAreRejected() throws {
    let server = try RunningServer(.auto) {
      $0.consensus.pendingBytesLimit = 100_000
      $0.responseLimit = 200_000
    }
    defer { server.stop() }
    let connection = try Connection(server)
    let busy = "etcdserver: too many requests"
    let large = ErrorTests.put { $0.value = Bytes(repeating: 1, count: 100_001) }
    try connection.check([Rejection(.put, large.encoded(), .unknown, busy)])
    for i in 0..<3 {
      let value = Bytes(repeating: 1, count: 90_000)
      try connection.succeed(.put, PutRequest(key: [UInt8(i)], value: value).encoded())
    }
    let everything = TxnOperation.range(RangeRequest(.all))
    let tooLarge = "needletail: the response is larger than 200000 bytes; set a limit on the range"
    try connection.check([
      Rejection(.txn, ErrorTests.txn([everything]), .resourceExhausted, tooLarge),
      Rejection(.txn, ErrorTests.txn([.put(ErrorTests.put()), everything]), .resourceExhausted, tooLarge),
    ])
    let response = try connection.call(.range, ErrorTests.range().encoded())
    let found = try response.body.withUnsafeBytes { try RangeResponse($0) }
    #expect(found.kvs.isEmpty && found.header.revision == 4, "nothing was put")
    // The connection and the server still work.
    try connection.succeed(.put, ErrorTests.put().encoded())
  }

  @Test func aStoppedServerRejectsProposalsAsUnavailable() throws {
    let directory = try TemporaryDirectory()
    let running = try RunningNode(directory.path)
    running.node.stop()
    let rejection = #expect(throws: StatusError.self) { _ = try running.propose(put: [1], [1]) }
    #expect(rejection?.code == .unavailable && rejection?.message == "etcdserver: server stopped")
  }
}
