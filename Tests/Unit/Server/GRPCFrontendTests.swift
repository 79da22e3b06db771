// gRPC over real sockets: calls, errors, streams, and responses larger than the flow-control window.
import Foundation
import NeedletailMVCC
import NeedletailTransport
import NeedletailSnapshot
import Testing

@Suite(.serialized) struct GRPCFrontendTests {
  static let kinds = reactorKinds

  private func range(_ body: [UInt8]) throws -> RangeResponse { try body.withUnsafeBytes { try RangeResponse($0) } }
  private func watched(_ body: [UInt8]) throws -> WatchResponse { try body.withUnsafeBytes { try WatchResponse($0) } }

  private func rangesBody(_ key: String, end: String, limit: Int64 = 0) -> [UInt8] {
    Array(key.utf8).withUnsafeBytes { key in
      Array(end.utf8).withUnsafeBytes { end in
        var request = RangeRequestView()
        request.key = key
        request.rangeEnd = end
        request.limit = limit
        return request.encoded()
      }
    }
  }

  @Test(arguments: kinds) func aGRPCPutSplitAcrossTwoSocketWritesStoresItsValueIntact(_ kind: ReactorKind) throws {
    let server = try RunningServer(kind)
    defer { server.stop() }
    let probe = try GRPCSocket(server)
    let put = probe.request(1, GRPCPath.put, putBody("key", [1, 2, 3]))
    let settings = HTTP2Frame(kind: HTTP2Frame.Kind.settings).bytes
    for cut in stride(from: 1, to: GRPCSocket.preface.count + settings.count + put.count, by: 7) {
      let client = try GRPCSocket(server)
      let bytes = client.request(1, GRPCPath.put, putBody("key", [1, 2, UInt8(truncatingIfNeeded: cut)]))
      let at = min(cut, bytes.count)
      try client.socket.send(Array(bytes[..<at]))
      if cut % 3 == 0 { usleep(300) }
      try client.socket.send(Array(bytes[at...]))
      let response = try client.response(1)
      #expect(response.status == .ok && response.messages.count == 1 && response.fields[":status"] == "200")
      #expect(response.fields["content-type"] == "application/grpc")
      try client.socket.send(client.request(3, GRPCPath.range, rangeBody("key")))
      let read = try client.response(3)
      #expect(read.status == .ok)
      #expect(try range(read.messages[0]).kvs.first?.value == [1, 2, UInt8(truncatingIfNeeded: cut)])
    }
  }

  @Test(arguments: kinds) func concurrentStreamsEachGetTheirOwnResponse(_ kind: ReactorKind) throws {
    let server = try RunningServer(kind)
    defer { server.stop() }
    let client = try GRPCSocket(server)
    for i in 0..<200 { try client.open(GRPCPath.put, putBody("k\(i)", [UInt8(i)])) }
    for i in 0..<200 { #expect(try client.response(UInt32(2 * i + 1)).status == .ok) }
    let ids = try (0..<200).map { try client.open(GRPCPath.range, rangeBody("k\($0)")) }
    for (i, id) in ids.enumerated() {
      #expect(try range(try client.response(id).messages[0]).kvs.first?.value == [UInt8(i)])
    }
  }

  @Test func malformedOversizedAndUnknownGRPCCallsFailWithEtcdStyleCodesAndMessages() throws {
    let server = try RunningServer(.auto)
    defer { server.stop() }
    let client = try GRPCSocket(server)
    let large = [UInt8](repeating: 7, count: 1_700_000)
    let cases: [(String, [UInt8], StatusCode, String)] = [
      (GRPCPath.range, [], .invalidArgument, "etcdserver: key is not provided"),
      (GRPCPath.put, putBody("", [1]), .invalidArgument, "etcdserver: key is not provided"),
      (GRPCPath.put, putBody("k", large), .invalidArgument, "etcdserver: request is too large"),
      (GRPCPath.put, putBody("", large), .invalidArgument, "etcdserver: key is not provided"),
      (
        GRPCPath.put, [UInt8](repeating: 1, count: 3 << 20), .resourceExhausted,
        "grpc: received message larger than max (3145728 vs. 2097152)"
      ),
      (
        GRPCPath.range, [0x0a, 0x7f], .invalidArgument,
        "needletail: malformed RangeRequest: message ends inside a field"
      ),
      ("/etcdserverpb.KV/Nope", [], .unimplemented, "unknown method Nope for service etcdserverpb.KV"),
      ("/nope.Nope/Nope", [], .unimplemented, "unknown service nope.Nope"),
      ("/nope", [], .unimplemented, "malformed method name: \"/nope\""),
    ]
    for (path, body, code, text) in cases {
      let response = try client.call(path, body)
      #expect(response.status == code && response.text == text && response.messages.isEmpty, "\(path)")
    }
    // These get different errors: no message, a partial message, and a compressed one without a declared encoding.
    let empty = try client.response(client.open(GRPCPath.range))
    #expect(empty.status == .unknown && empty.text == "EOF")
    let id = try client.open(GRPCPath.range, nil, isEnd: false)
    try client.socket.send(client.data(id, [0, 0, 0, 0, 9, 1], isEnd: true))
    #expect(try client.response(id).text == "unexpected EOF")
    #expect(try client.response(client.open(GRPCPath.range, [1], packed: true)).status == .internal)
    #expect(
      try client.response(client.open(GRPCPath.range, [1], [("grpc-encoding", "br")], packed: true)).status
        == .unimplemented)
    #expect(try client.response(client.open(GRPCPath.range, [1], [("grpc-timeout", "5x")])).status == .internal)
    // Not gRPC.
    let plain = HTTP2Frame(
      kind: HTTP2Frame.Kind.headers, flags: 5, stream: 101, payload: grpcHead(GRPCPath.range, type: "text/plain"))
    try client.send(plain)
    #expect(try client.response(101).fields[":status"] == "415")
    try client.socket.send(client.request(103, GRPCPath.range, rangeBody("k")))
    #expect(try client.response(103).status == .ok)
  }

  @Test func healthCheckReportsServingAndRejectsUnknownServices() throws {
    let server = try RunningServer(.auto)
    defer { server.stop() }
    let client = try GRPCSocket(server)
    let response = try client.call("/grpc.health.v1.Health/Check", [])
    #expect(response.status == .ok && response.messages == [[8, 1]])
    let other = try client.call("/grpc.health.v1.Health/Check", [10, 1, 120])
    #expect(other.status == .notFound && other.text == "unknown service")
  }

  @Test func gzipGRPCRequestsAreDecompressedUnlessTruncatedOrTooLargeWhenDecompressed() throws {
    let server = try RunningServer(.auto)
    defer { server.stop() }
    let client = try GRPCSocket(server)
    let packed = try gzip(putBody("packed", [UInt8](repeating: 5, count: 100_000)))
    #expect(packed.count < 1_000)
    let stored = try client.response(client.open(GRPCPath.put, packed, [("grpc-encoding", "gzip")], packed: true))
    #expect(stored.status == .ok)
    let read = try client.call(GRPCPath.range, rangeBody("packed"))
    #expect(try range(read.messages[0]).kvs.first?.value.count == 100_000)
    let bomb = try gzip([UInt8](repeating: 0, count: 64 << 20))
    let rejected = try client.response(client.open(GRPCPath.put, bomb, [("grpc-encoding", "gzip")], packed: true))
    #expect(rejected.status == .resourceExhausted)
    let cut = try client.response(
      client.open(GRPCPath.put, Array(packed.dropLast(9)), [("grpc-encoding", "gzip")], packed: true))
    #expect(cut.status == .internal)
  }

  private func gzip(_ bytes: [UInt8]) throws -> [UInt8] {
    let folder = try TemporaryDirectory()
    let path = folder.path + "/bytes"
    try Data(bytes).write(to: URL(fileURLWithPath: path))
    let process = Process()
    process.executableURL = URL(fileURLWithPath: "/bin/gzip")
    process.arguments = ["-9", path]
    try process.run()
    process.waitUntilExit()
    try #require(process.terminationStatus == 0)
    return Array(try Data(contentsOf: URL(fileURLWithPath: path + ".gz")))
  }

  /// Covers single frames, windows that close within a response, and chunked responses.
  @Test(.tags(.long), arguments: kinds) func responsesOfAnySizeArriveCompleteWithAnyFlowControlWindow(
    _ kind: ReactorKind
  ) throws {
    let server = try RunningServer(kind) { $0.inlineResponseLimit = 1 << 20 }
    defer { server.stop() }
    let writer = try GRPCSocket(server)
    for i in 0..<40 {
      let put = try writer.call(GRPCPath.put, putBody("big\(100 + i)", [UInt8](repeating: UInt8(i), count: 100_000)))
      #expect(put.status == .ok)
    }
    for window in [UInt32(65_535), 1_000, 4 << 20] {
      let client = try GRPCSocket(server, window: window)
      for limit in [Int64(1), 3, 9, 12, 40] {
        let response = try client.call(GRPCPath.range, rangesBody("big", end: "bih", limit: limit))
        let decoded = try range(response.messages[0])
        #expect(response.status == .ok && decoded.kvs.count == Int(limit) && decoded.count == 40)
        #expect(decoded.kvs.enumerated().allSatisfy { $1.value == [UInt8](repeating: UInt8($0), count: 100_000) })
      }
      let stream = try client.call(GRPCPath.rangeStream, rangesBody("big", end: "bih"))
      #expect(stream.status == .ok && stream.messages.count > 5)
      let parts = try stream.messages.map { body in
        try body.withUnsafeBytes { bytes in
          var reader = ProtoReader(bytes)
          let tag = try #require(try reader.nextTag())
          return try RangeResponse(try reader.bytes(tag))
        }
      }
      #expect(parts.flatMap(\.kvs).map(\.value.first) == (0..<40).map { UInt8($0) } && parts.last?.count == 40)
    }
    #expect(server.hasReaders(0))
  }

  /// A client that reads nothing uses bounded memory and blocks no other client. It receives everything once it reads.
  @Test(arguments: kinds) func aClientWithAZeroFlowControlWindowDoesNotBlockOthers(_ kind: ReactorKind) throws {
    let server = try RunningServer(kind)
    defer { server.stop() }
    let slow = try GRPCSocket(server, window: 0)
    let quick = try GRPCSocket(server)
    #expect(try quick.call(GRPCPath.put, putBody("k", [UInt8](repeating: 9, count: 100_000))).status == .ok)
    let ids = try (0..<100).map { _ in try slow.open(GRPCPath.range, rangeBody("k")) }
    for _ in 0..<50 { #expect(try quick.call(GRPCPath.range, rangeBody("k")).status == .ok) }
    slow.opensWindows = false
    for id in ids { try slow.open(window: 200_000, id) }
    for id in ids { #expect(try slow.response(id).data.count > 100_000) }
    // A call succeeds although a stalled stream precedes it.
    #expect(try quick.call(GRPCPath.range, rangeBody("k")).status == .ok)
  }

  @Test(arguments: kinds) func aWatchKeepsDeliveringAfterTheClientHalfClosesItsStreamAndEndsOnRSTStream(
    _ kind: ReactorKind
  ) throws {
    let server = try RunningServer(kind)
    defer { server.stop() }
    let client = try GRPCSocket(server)
    let create = SeenWatch(key: Bytes("w".utf8), end: Bytes(), start: 0).request
    let id = try client.open(GRPCPath.watch, create, isEnd: false)
    #expect(try watched(client.messages(id, 1)[0]).created)
    for i in 0..<20 { #expect(try client.call(GRPCPath.put, putBody("w", [UInt8(i)])).status == .ok) }
    var events: [[UInt8]] = []
    var seen = 1
    while events.count < 20 {
      let messages = try client.messages(id, seen + 1)
      for message in messages[seen...] { events += try watched(message).events.map(\.kv.value) }
      seen = messages.count
    }
    #expect(events == (0..<20).map { [UInt8($0)] })
    // A client that has half-closed the stream still receives events.
    try client.socket.send(client.data(id, [], isEnd: true))
    #expect(try client.call(GRPCPath.put, putBody("w", [99])).status == .ok)
    #expect(try watched(client.messages(id, seen + 1)[seen]).events.map(\.kv.value) == [[99]])
    // A reset ends the watch and frees its watcher.
    try client.send(HTTP2Frame(kind: HTTP2Frame.Kind.reset, stream: id, payload: bigEndian(HTTP2Error.cancel.rawValue)))
    let deadline = Date() + 20
    while server.node.watch.figures.watchers.load(ordering: .relaxed) != 0, Date() < deadline { usleep(1_000) }
    #expect(server.node.watch.figures.watchers.load(ordering: .relaxed) == 0)
  }

  @Test func leaseKeepAlivesOnOneGRPCStreamAreAnsweredInRequestOrder() throws {
    let server = try RunningServer(.auto)
    defer { server.stop() }
    let client = try GRPCSocket(server)
    #expect(try client.call(GRPCPath.grant, LeaseGrantRequest(ttl: 100, id: 7).encoded()).status == .ok)
    let id = try client.open(GRPCPath.keepAlive, LeaseRequest(7).encoded(), isEnd: false)
    for i in 0..<50 { try client.message(id, LeaseRequest(i % 2 == 0 ? 8 : 7).encoded(), isEnd: i == 49) }
    let response = try client.response(id)
    let times = try response.messages.map { try $0.withUnsafeBytes { try LeaseResponse($0).ttl } }
    #expect(response.status == StatusCode.ok && times == [100] + (0..<50).map { $0 % 2 == 0 ? 0 : 100 })
  }

  @Test(.testClock) func anExpiredGRPCTimeoutEndsCallsAndStreamsWithDeadlineExceeded() throws {
    let server = try RunningServer(.auto)
    defer { server.stop() }
    let client = try GRPCSocket(server)
    let create = SeenWatch(key: Bytes("w".utf8), end: Bytes(), start: 0).request
    let watch = try client.open(GRPCPath.watch, create, [("grpc-timeout", "3600000m")], isEnd: false)
    _ = try client.messages(watch, 1)
    TestClock.advance(ms: hour_ms)
    let response = try client.response(watch)
    #expect(
      response.status == .deadlineExceeded && response.text == "context deadline exceeded"
        && response.messages.count == 1)
    #expect(try client.call(GRPCPath.range, rangeBody("k"), [("grpc-timeout", "1n")]).status == .deadlineExceeded)
    for timeout in ["900S", "2562048H", "5124095H", "5124096H", "99999999H", "99999999M", "99999999S"] {
      #expect(try client.call(GRPCPath.range, rangeBody("k"), [("grpc-timeout", timeout)]).status == .ok, "\(timeout)")
      #expect(try client.call(GRPCPath.put, putBody("k", [1]), [("grpc-timeout", timeout)]).status == .ok, "\(timeout)")
    }
  }

  /// The stream has the file, followed by the checksum that etcd's clients expect.
  @Test func theSnapshotRPCStreamsABackupFileThatEndsWithAValidChecksum() throws {
    let server = try RunningServer(.auto)
    defer { server.stop() }
    let client = try GRPCSocket(server)
    var random = SeededGenerator(1)
    for i in 0..<50 {
      let value = (0..<20_000).map { _ in UInt8.random(in: 0...255, using: &random) }
      _ = try client.call(GRPCPath.put, putBody("k\(i)", value))
    }
    let response = try client.call(GRPCPath.snapshot, [])
    var file: [UInt8] = []
    for message in response.messages {
      try message.withUnsafeBytes { bytes in
        var reader = ProtoReader(bytes)
        while let tag = try reader.nextTag() {
          guard tag.field == 3 else {
            try reader.skip(tag)
            continue
          }
          let blob = try reader.bytes(tag)
          #expect(blob.count <= 32 << 10)
          file += blob
        }
      }
    }
    #expect(response.status == .ok && file.count > 900_000 && file.count % 512 == 32)
    let folder = try TemporaryDirectory()
    let path = folder.path + "/snapshot"
    try Data(file).write(to: URL(fileURLWithPath: path))
    try SnapshotReader(path).verify()
    // A wrong checksum is detected.
    file[file.count - 1] ^= 1
    try Data(file).write(to: URL(fileURLWithPath: path))
    #expect(throws: (any Error).self) { try SnapshotReader(path).verify() }
  }

  /// A stop sends GOAWAY, finishes the calls, and ends streams with an error that makes clients reconnect elsewhere.
  @Test(arguments: kinds) func shutdownSendsGoAwayAndEndsWatchesAsUnavailable(_ kind: ReactorKind) throws {
    let server = try RunningServer(kind)
    let client = try GRPCSocket(server)
    let create = SeenWatch(key: Bytes("w".utf8), end: Bytes(), start: 0).request
    let watch = try client.open(GRPCPath.watch, create, isEnd: false)
    _ = try client.messages(watch, 1)
    let idle = try GRPCSocket(server)
    #expect(try idle.call(GRPCPath.put, putBody("k", [1])).status == .ok)
    let puts = try (0..<50).map { _ in try client.open(GRPCPath.put, putBody("k", [1])) }
    #expect(try client.response(puts[0]).status == .ok)
    let stopping = Thread { server.stop() }
    stopping.start()
    #expect(
      try client.response(watch).status == .unavailable && client.responses[watch]?.text == "etcdserver: server stopped"
    )
    try client.drain()
    try idle.drain()
    #expect(client.goAway?.code == HTTP2Error.none && idle.goAway?.code == HTTP2Error.none)
    let allowed: [StatusCode?] = [.ok, .unavailable, nil]
    #expect(puts.allSatisfy { allowed.contains(client.responses[$0]?.status) })
    server.stop()
  }
}
