// A long read ends when its client cancels it or disconnects, and other requests are served.
import Foundation
import NeedletailClient
import NeedletailFrontend
import NeedletailMVCC
import NeedletailTransport
import Testing

@Suite(.serialized) struct GivenUpReadTests {
  /// No long read ends by itself: a slice of a range scans no record, and the transaction would scan a billion.
  private func server(_ kind: ReactorKind) throws -> RunningServer {
    var limits = ReactorLimits.forTests
    limits.leave_ms = 0
    let server = try RunningServer(kind, reactors: 1, limits: limits) {
      $0.reads.inlineRecords = 100
      $0.reads.sliceRecords = 0
      $0.reads.transactionRecords = .max
      $0.txnOperationsMax = 100_000
    }
    let client = BlockingClient([try Endpoint("127.0.0.1:\(server.port)")], timeout: .seconds(30))
    for first in 0..<20 {
      let puts = (0..<1_000).map { TxnOperation.put(PutRequest(key: Array("key\(first)/\($0)".utf8), value: [1])) }
      _ = try client.txn(TxnRequest(then: puts))
    }
    return server
  }

  private var sorted: [UInt8] {
    var request = RangeRequest(.all)
    request.sortTarget = .value
    return request.encoded()
  }

  private var longTransaction: [UInt8] {
    var range = RangeRequest(.all)
    range.minModRevision = 1 << 40
    return TxnRequest(then: [TxnOperation](repeating: .range(range), count: 60_000)).encoded()
  }

  private func greeted(_ server: RunningServer) throws -> PlainSocket {
    let socket = try PlainSocket(server.port)
    try socket.send(preface)
    _ = try socket.frame()
    return socket
  }

  private func wasCancelled(_ server: RunningServer, _ rpc: RPC, _ count: UInt64 = 1) -> Bool {
    eventually { server.metrics[0].handled(rpc, .cancelled) == count }
  }

  @Test(arguments: NativeFrontendTests.kinds) func aNativeCancelFrameAbortsALongRangeOrTransactionAndReleasesItsReader(
    _ kind: ReactorKind
  ) throws {
    let server = try server(kind)
    defer { server.stop() }
    let socket = try greeted(server)
    for (method, body) in [(NeedletailTransport.Method.range, sorted), (.txn, longTransaction)] {
      let requests = frame(method, body, stream: 3) + frame(.range, rangeBody("k"), stream: 5)
      try socket.send(requests + frame(.cancel, [], stream: 3))
      let responses = try [socket.frame().header, socket.frame().header].sorted { $0.stream < $1.stream }
      #expect(responses.map(\.stream) == [3, 5] && responses.map(\.code) == [.cancelled, .ok])
    }
    #expect(server.hasReaders(0))
  }

  /// A closed connection only shows that the client sends no more, so the server allows it a short grace period.
  @Test(arguments: NativeFrontendTests.kinds) func closingTheConnectionCancelsALongRead(_ kind: ReactorKind) throws {
    let server = try server(kind)
    defer { server.stop() }
    for (method, body) in [(NeedletailTransport.Method.range, sorted), (.txn, longTransaction)] {
      do {
        let socket = try greeted(server)
        try socket.send(frame(method, body, stream: 3))
        #expect(eventually { server.node.database.statistics.readers == 1 })
      }
    }
    #expect(wasCancelled(server, .range) && wasCancelled(server, .txn))
    #expect(server.hasReaders(0))
  }

  /// Other calls on the connection are served meanwhile, and the server stops a read that the client cancels.
  @Test(arguments: NativeFrontendTests.kinds) func resettingAGRPCStreamOrClosingItsConnectionCancelsALongRangeOrTxn(
    _ kind: ReactorKind
  ) throws {
    let server = try server(kind)
    defer { server.stop() }
    let client = try GRPCSocket(server)
    for (path, body, rpc) in [(GRPCPath.range, sorted, RPC.range), ("/etcdserverpb.KV/Txn", longTransaction, .txn)] {
      let long = try client.open(path, body)
      #expect(try client.call(GRPCPath.range, rangeBody("k")).status == .ok)
      #expect(client.responses[long]?.isEnded != true)
      try client.send(
        HTTP2Frame(kind: HTTP2Frame.Kind.reset, stream: long, payload: bigEndian(HTTP2Error.cancel.rawValue)))
      #expect(wasCancelled(server, rpc))
    }
    #expect(server.hasReaders(0))
    // Closing the connection cancels the reads too.
    let other = try GRPCSocket(server)
    try other.open(GRPCPath.range, sorted)
    try other.open("/etcdserverpb.KV/Txn", longTransaction)
    #expect(eventually { server.node.database.statistics.readers == 2 })
    other.socket.finishSending()
    #expect(wasCancelled(server, .range, 2) && wasCancelled(server, .txn, 2))
    #expect(server.hasReaders(0))
  }
}
