// gRPC's standard services, and etcd's flags for gRPC connections.
import Foundation
import NeedletailSystem
import NeedletailTransport
import TestSupport
import Testing

@testable import NeedletailFrontend

@Suite(.serialized) struct GRPCServiceTests {
  static let kinds = reactorKinds
  private static let watchHealth = "/grpc.health.v1.Health/Watch"

  // MARK: - Health

  private func alarm(_ action: AlarmRequest.Action, _ kind: Int32, _ server: RunningServer) throws {
    let member = AlarmMember(memberID: server.node.store.identity.memberID, alarm: kind)
    let response = try GRPCSocket(server).call(
      "/etcdserverpb.Maintenance/Alarm", AlarmRequest(action, member).encoded())
    #expect(response.status == .ok)
  }

  @Test(arguments: kinds) func aHealthWatchReportsNotServingDuringAlarmsAndAtShutdown(_ kind: ReactorKind) throws {
    let server = try RunningServer(kind)
    let client = try GRPCSocket(server)
    // The client receives updates whether or not it has half-closed the stream.
    let whole = try client.open(Self.watchHealth, [])
    let open = try client.open(Self.watchHealth, [], isEnd: false)
    let unknown = try client.open(Self.watchHealth, [10, 1, 120])
    #expect(try client.messages(whole, 1) == [[8, 1]])
    #expect(try client.messages(open, 1) == [[8, 1]])
    #expect(try client.messages(unknown, 1) == [[8, 3]])
    var told: [[UInt8]] = [[8, 1]]
    for kind in [Int32(1), 2] {
      try alarm(.activate, kind, server)
      told.append([8, 2])
      #expect(try client.messages(whole, told.count) == told)
      #expect(try client.call("/grpc.health.v1.Health/Check", []).messages == [[8, 2]])
      try alarm(.deactivate, kind, server)
      told.append([8, 1])
      #expect(try client.messages(whole, told.count) == told)
    }
    #expect(try client.messages(open, told.count) == told)
    #expect(client.responses[unknown]?.messages == [[8, 3]])
    server.stop()
    let end = try client.response(whole)
    #expect(end.messages.last == [8, 2] && end.status == .unavailable)
    // A missing or malformed request message is an error.
    let again = try RunningServer(kind)
    defer { again.stop() }
    let other = try GRPCSocket(again)
    #expect(try other.response(other.open(Self.watchHealth)).text == "EOF")
    #expect(try other.call(Self.watchHealth, [10, 9]).status == .invalidArgument)
  }

  // MARK: - Reflection

  private func reflection(_ version: String) -> String {
    "/grpc.reflection.\(version).ServerReflection/ServerReflectionInfo"
  }

  private func asking(_ field: UInt8, _ text: String) -> [UInt8] {
    [field << 3 | 2, UInt8(text.utf8.count)] + Array(text.utf8)
  }

  /// Fields of a message that are messages or text, by number.
  private func fields(_ body: [UInt8]) throws -> [Int: [[UInt8]]] {
    try body.withUnsafeBytes { bytes in
      var found: [Int: [[UInt8]]] = [:]
      var reader = ProtoReader(bytes)
      while let tag = try reader.nextTag() {
        if tag.wireType == .bytes {
          found[tag.field, default: []].append(Array(try reader.bytes(tag)))
        } else {
          try reader.skip(tag)
        }
      }
      return found
    }
  }

  private func text(_ bytes: [UInt8]?) -> String { String(decoding: bytes ?? [], as: UTF8.self) }

  @Test(arguments: ["v1", "v1alpha"]) func reflectionDescribesEveryRPC(_ version: String) throws {
    let server = try RunningServer(.auto)
    defer { server.stop() }
    let client = try GRPCSocket(server)
    let stream = try client.open(reflection(version), asking(7, "*"), isEnd: false)
    let list = try fields(client.messages(stream, 1)[0])
    #expect(list[2] == [asking(7, "*")])
    let services = try fields(try #require(list[6]?.first))[1]?.map { text(try fields($0)[1]?.first) }
    #expect(services == Set(RPC.allCases.map(\.service)).sorted())
    // Looks up every RPC as a symbol. The response has its file first, followed by all imports.
    for (i, rpc) in RPC.allCases.enumerated() {
      try client.message(stream, asking(4, "\(rpc.service).\(rpc.name)"))
      let response = try fields(client.messages(stream, i + 2)[i + 1])
      let files = try fields(try #require(response[4]?.first, "\(rpc)"))[1] ?? []
      let described = try files.map { try fields($0) }
      let names = Set(described.map { text($0[1]?.first) })
      #expect(text(described.first?[2]?.first) == rpc.service.split(separator: ".").dropLast().joined(separator: "."))
      for file in described { #expect((file[3] ?? []).allSatisfy { names.contains(text($0)) }) }
    }
    try client.socket.send(client.data(stream, [], isEnd: true))
    #expect(try client.response(stream).status == .ok)
  }

  @Test func reflectionReportsUnknownFilesAndSymbolsAsErrors() throws {
    let server = try RunningServer(.auto)
    defer { server.stop() }
    let client = try GRPCSocket(server)
    let stream = try client.open(reflection("v1"), asking(3, "rpc.proto"), isEnd: false)
    #expect(try fields(client.messages(stream, 1)[0])[4]?.count == 1)
    let missing: [[UInt8]] = [
      asking(3, "nope.proto"), asking(4, "nope"), asking(4, ""), [5 << 3 | 2, 0], asking(6, "etcdserverpb.KV"),
    ]
    for (i, request) in missing.enumerated() {
      try client.message(stream, asking(1, "host") + request)
      let response = try fields(client.messages(stream, i + 2)[i + 1])
      #expect(response[7] != nil && text(response[1]?.first) == "host", "\(request)")
    }
    for name in ["etcdserverpb.Compare.CompareResult", "etcdserverpb.Compare.EQUAL", "mvccpb.KeyValue.lease"] {
      #expect(try fields(client.messages(try client.open(reflection("v1"), asking(4, name)), 1)[0])[4] != nil)
    }
    #expect(try fields(client.call(reflection("v1"), asking(6, "mvccpb.KeyValue")).messages[0])[5] != nil)
    #expect(try client.call(reflection("v1"), []).status == .invalidArgument)
    #expect(try client.call(reflection("v1"), [26, 9]).status == .invalidArgument)
  }

  /// The responses buffered for a client that does not read are bounded. It receives all of them once it reads.
  @Test(arguments: kinds) func unreadReflectionResponsesUseBoundedMemory(_ kind: ReactorKind) throws {
    let server = try RunningServer(kind)
    defer { server.stop() }
    let client = try GRPCSocket(server, window: 0)
    let question = grpcMessage(asking(3, "rpc.proto"))
    let id = try client.open(reflection("v1"), asking(3, "rpc.proto"), isEnd: false)
    let size = try GRPCSocket(server).call(reflection("v1"), asking(3, "rpc.proto")).data.count
    let count = (8 << 20) / size
    let before = server.metrics.reduce(0) { $0 + $1.messageBytesSent }
    try client.socket.send(client.data(id, (0..<count).flatMap { _ in question }, isEnd: true))
    // The same reactor acknowledges the ping after those requests, so the ack shows that it has processed them.
    try client.send(HTTP2Frame(kind: HTTP2Frame.Kind.ping, payload: [UInt8](repeating: 0, count: 8)))
    while client.pongs == 0, try client.step() != nil {}
    let held = Int(server.metrics.reduce(0) { $0 + $1.messageBytesSent } - before)
    #expect(held > HTTP2Limits().heldBytes / 2 && held < HTTP2Limits().heldBytes + 2 * size, "\(held)")
    try client.open(window: 1 << 30, id)
    let response = try client.response(id)
    #expect(response.status == .ok && response.data.count == (count + 1) * size)
  }

  // MARK: - Limits

  @Test func aMessageOverTheSizeLimitIsRejected() throws {
    var limits = HTTP2Limits.forTests
    limits.messageBytes = 1_000
    let server = try RunningServer(.auto, http2: limits)
    defer { server.stop() }
    let client = try GRPCSocket(server)
    let large = try client.call(GRPCPath.put, [UInt8](repeating: 1, count: 1_001))
    #expect(
      large.status == .resourceExhausted && large.text == "grpc: received message larger than max (1001 vs. 1000)")
    #expect(try client.call(GRPCPath.put, putBody("k", [UInt8](repeating: 1, count: 900))).status == .ok)
  }

  /// The server pings an idle client, and disconnects it unless it responds.
  @Test(.testClock, arguments: kinds)
  func anIdleClientIsPingedAndDisconnectedUnlessItAnswers(_ kind: ReactorKind) throws {
    var limits = HTTP2Limits.forTests
    (limits.keepAlive_ms, limits.keepAliveTimeout_ms) = (hour_ms, hour_ms)
    let server = try RunningServer(kind, reactors: 1, http2: limits)
    defer { server.stop() }
    func nextPing(_ client: GRPCSocket) throws -> HTTP2Frame? {
      while let frame = try client.step() { if frame.kind == HTTP2Frame.Kind.ping { return frame } }
      return nil
    }
    let silent = try GRPCSocket(server)
    #expect(try silent.call(GRPCPath.put, putBody("k", [1])).status == .ok)
    try server.advanceClock(ms: hour_ms + 1)
    #expect(try nextPing(silent) != nil)
    try server.advanceClock(ms: hour_ms + 1)
    #expect(try nextPing(silent) == nil, "the connection ends without another ping")

    let honest = try GRPCSocket(server)
    #expect(try honest.call(GRPCPath.range, rangeBody("k")).status == .ok)
    for _ in 0..<3 {
      try server.advanceClock(ms: hour_ms + 1)
      let ping = try #require(try nextPing(honest))
      #expect(ping.flags == 0)
      try honest.send(HTTP2Frame(kind: HTTP2Frame.Kind.ping, flags: 1, payload: ping.payload))
    }
    #expect(try honest.call(GRPCPath.range, rangeBody("k")).status == .ok)
  }

  @Test func excessPingsOnAnIdleHTTP2ConnectionAndStreamsOverTheLimitGetAGoAway() throws {
    var limits = HTTP2Limits.forTests
    limits.pingInterval_ms = 0
    limits.streams = 3
    let server = try RunningServer(.auto, http2: limits)
    defer { server.stop() }
    let client = try GRPCSocket(server)
    #expect(try client.call(GRPCPath.range, rangeBody("k")).status == .ok)
    // With an open stream any number of pings is allowed. Without one, pings are unnecessary and limited.
    let watch = try client.open(Self.watchHealth, [])
    _ = try client.messages(watch, 1)
    let ping = HTTP2Frame(kind: HTTP2Frame.Kind.ping, payload: [UInt8](repeating: 0, count: 8))
    for _ in 0..<20 { try client.send(ping) }
    while client.pongs < 20, try client.step() != nil {}
    #expect(client.pongs == 20 && client.goAway == nil)
    try client.send(
      HTTP2Frame(kind: HTTP2Frame.Kind.reset, stream: watch, payload: bigEndian(HTTP2Error.cancel.rawValue)))
    for _ in 0..<20 { try? client.send(ping) }
    try client.drain()
    #expect(client.goAway?.text == "too_many_pings")
    // Opens more streams than the advertised limit.
    let greedy = try GRPCSocket(server)
    #expect(try greedy.call(GRPCPath.range, rangeBody("k")).status == .ok)
    for _ in 0..<4 { try greedy.open(GRPCPath.put, nil, isEnd: false) }
    try greedy.drain()
    #expect(greedy.goAway?.code == .protocolError)
  }

  /// etcd's byte counters cover gRPC messages only, and exclude other protocols.
  @Test func theClientGRPCByteMetricsCountGRPCMessageBytesButNotNativeProtocolTraffic() throws {
    let server = try RunningServer(.auto, reactors: 1)
    defer { server.stop() }
    func counted() -> [UInt64] { [server.metrics[0].messageBytesReceived, server.metrics[0].messageBytesSent] }
    let native = try PlainSocket(server.port)
    try native.send(preface + frame(.put, putBody("native", [UInt8](repeating: 1, count: 5_000)), stream: 1))
    _ = try native.frame()
    _ = try native.frame()
    let put = putBody("k", [UInt8](repeating: 1, count: 1_000))
    #expect(counted() == [0, 0])
    let client = try GRPCSocket(server)
    var expected = [0, 0]
    for (path, body) in [(GRPCPath.put, put), (GRPCPath.range, rangeBody("k")), (GRPCPath.rangeStream, rangeBody("k"))]
    {
      let response = try client.call(path, body)
      expected[0] += body.count
      expected[1] += response.messages.reduce(0) { $0 + $1.count }
    }
    // Bytes are counted at the end of the batch that sent the response, so one more call makes them visible.
    _ = try client.call(GRPCPath.range, [0x0a, 0x7f])
    #expect(counted() == [UInt64(expected[0] + 2), UInt64(expected[1])])
  }
}
