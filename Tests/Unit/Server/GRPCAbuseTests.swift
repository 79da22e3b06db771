// Abuse of HTTP/2: floods, bombs and garbage. The offending connection is closed or paused, memory stays bounded, and
// other clients are unaffected.
import Foundation
import NeedletailTransport
import Testing

@Suite(.serialized) struct GRPCAbuseTests {
  static let kinds = reactorKinds

  /// Sends until a write fails, then reads until the server closes the connection.
  private func pour(_ client: GRPCSocket, _ bytes: [UInt8], times: Int) throws {
    for _ in 0..<times {
      do { try client.socket.send(bytes) } catch { break }
    }
    try client.drain()
  }

  private func residentBytes() throws -> Int {
    let text = try String(contentsOfFile: "/proc/self/statm", encoding: .utf8)
    return (Int(text.split(separator: " ")[1]) ?? 0) * 4096
  }

  @Test(arguments: kinds) func anHTTP2ControlFrameFloodClosesItsOwnConnectionWhileOtherClientsAreStillServed(
    _ kind: ReactorKind
  ) throws {
    let server = try RunningServer(kind)
    defer { server.stop() }
    let bystander = try GRPCSocket(server)
    #expect(try bystander.call(GRPCPath.put, putBody("k", [1])).status == .ok)
    let before = try residentBytes()
    let ping = HTTP2Frame(kind: HTTP2Frame.Kind.ping, payload: [UInt8](repeating: 0, count: 8)).bytes
    let settings = HTTP2Frame(kind: HTTP2Frame.Kind.settings).bytes
    let head = HTTP2Frame(kind: HTTP2Frame.Kind.headers, flags: 0, stream: 1, payload: grpcHead(GRPCPath.range)).bytes
    let more = HTTP2Frame(kind: HTTP2Frame.Kind.continuation, flags: 0, stream: 1, payload: literal("a", "b")).bytes
    let floods: [(String, [UInt8], HTTP2Error?)] = [
      ("pings", (0..<5_000).flatMap { _ in ping }, .enhanceYourCalm),
      ("settings", (0..<5_000).flatMap { _ in settings }, .enhanceYourCalm),
      ("continuations", head + (0..<5_000).flatMap { _ in more }, nil),
    ]
    for (name, bytes, code) in floods {
      let client = try GRPCSocket(server)
      try pour(client, bytes, times: 20)
      if let code { #expect(client.goAway?.code == code, "\(name)") }
      #expect(try bystander.call(GRPCPath.range, rangeBody("k")).status == .ok, "\(name)")
    }
    // Streams that are opened and reset at once.
    let rapid = try GRPCSocket(server)
    var bytes: [UInt8] = []
    for i in 0..<20_000 {
      let id = UInt32(2 * i + 1)
      bytes += rapid.request(id, GRPCPath.put, putBody("k", [1]))
      bytes += HTTP2Frame(kind: HTTP2Frame.Kind.reset, stream: id, payload: bigEndian(HTTP2Error.cancel.rawValue)).bytes
    }
    try pour(rapid, bytes, times: 1)
    #expect(rapid.goAway != nil)
    #expect(try bystander.call(GRPCPath.range, rangeBody("k")).status == .ok)
    #expect(try residentBytes() - before < 200 << 20)
  }

  /// A client resets a watch after each wait for a lock. A reset is the normal end of a watch, and costs no more than
  /// the watch did.
  @Test(arguments: kinds) func resetsOfEstablishedWatchesAreNotRateLimited(_ kind: ReactorKind) throws {
    var limits = HTTP2Limits.forTests
    limits.resetBurst = 10
    limits.resetsPerSecond = 0
    let server = try RunningServer(kind, http2: limits)
    defer { server.stop() }
    let client = try GRPCSocket(server)
    let one = SeenWatch(key: Array("k".utf8), end: [], start: 0).request
    let other = try client.open(GRPCPath.watch, one, isEnd: false)
    _ = try client.messages(other, 1)
    for _ in 0..<300 {
      let id = try client.open(GRPCPath.watch, SeenWatch(key: [0], end: [0], start: 0).request, isEnd: false)
      _ = try client.messages(id, 1)
      try client.send(
        HTTP2Frame(kind: HTTP2Frame.Kind.reset, stream: id, payload: bigEndian(HTTP2Error.cancel.rawValue)))
    }
    #expect(try client.call(GRPCPath.put, putBody("k", [1])).status == .ok)
    #expect(try client.messages(other, 2).count == 2 && client.goAway == nil)
  }

  /// Applications cancel this many streams at once without waiting for a response, and etcd tolerates it.
  @Test func theDefaultHTTP2ResetRateLimitLetsAClientCancelThousandsOfWatchStreamsAtOnce() throws {
    let server = try RunningServer(.auto)
    defer { server.stop() }
    let client = try GRPCSocket(server)
    let create = SeenWatch(key: [0], end: [0], start: 0).request
    let bytes = (0..<4_500).flatMap { i in
      let id = UInt32(2 * i + 10_001)
      return client.request(id, GRPCPath.watch, create, isEnd: false)
        + HTTP2Frame(kind: HTTP2Frame.Kind.reset, stream: id, payload: bigEndian(HTTP2Error.cancel.rawValue)).bytes
    }
    try client.socket.send(bytes)
    try client.socket.send(client.request(30_001, GRPCPath.range, rangeBody("k")))
    #expect(try client.response(30_001).status == .ok && client.goAway == nil)
  }

  /// Covers requests that are cancelled before they are served, and those that the server resets for a client's error.
  @Test(arguments: kinds) func tooManyHTTP2StreamResetsBeforeAResponseEndTheConnectionWithEnhanceYourCalm(
    _ kind: ReactorKind
  ) throws {
    var limits = HTTP2Limits.forTests
    limits.resetBurst = 10
    limits.resetsPerSecond = 0
    let server = try RunningServer(kind, http2: limits)
    defer { server.stop() }
    let reset = (HTTP2Frame.Kind.reset, HTTP2Error.cancel.rawValue)
    let windowBeyondAll = (HTTP2Frame.Kind.window, UInt32(Int32.max))
    for (path, (kind, number)) in [(GRPCPath.put, reset), (GRPCPath.watch, reset), (GRPCPath.put, windowBeyondAll)] {
      let client = try GRPCSocket(server)
      for count in [10, 5] {
        #expect(client.goAway == nil)
        for _ in 0..<count {
          let id = try client.open(path, nil, isEnd: false)
          try client.send(HTTP2Frame(kind: kind, stream: id, payload: bigEndian(number)))
        }
        // The ping is handled after all of those frames.
        try? client.send(HTTP2Frame(kind: HTTP2Frame.Kind.ping, payload: [UInt8](repeating: 0, count: 8)))
        while client.pongs < (count == 10 ? 1 : 2), try client.step() != nil {}
      }
      try client.drain()
      #expect(client.goAway?.code == .enhanceYourCalm && client.goAway?.text == "too_many_resets")
    }
  }

  @Test func http2PingsAreAnsweredBetweenCallsButTooManyInARowGetGoAway() throws {
    let server = try RunningServer(.auto)
    defer { server.stop() }
    let client = try GRPCSocket(server)
    for i in 0..<20 {
      try client.send(HTTP2Frame(kind: HTTP2Frame.Kind.ping, payload: [UInt8](repeating: UInt8(i), count: 8)))
      #expect(try client.call(GRPCPath.range, rangeBody("k")).status == .ok)
    }
    #expect(client.pongs == 20 && client.goAway == nil)
    // Without a call in between, the fourth ping exceeds the limit.
    for _ in 0..<6 {
      try? client.send(HTTP2Frame(kind: HTTP2Frame.Kind.ping, payload: [UInt8](repeating: 0, count: 8)))
    }
    try client.drain()
    #expect(client.goAway?.code == .enhanceYourCalm && client.goAway?.text == "too_many_pings")
  }

  @Test func largeHeadersAreAcceptedAndAnHPACKBombIsRejected() throws {
    let server = try RunningServer(.auto)
    defer { server.stop() }
    let client = try GRPCSocket(server)
    let long = String(repeating: "x", count: 4_000)
    let fine = try client.response(
      client.open(GRPCPath.range, rangeBody("k"), [("a", long), ("b", long), ("c", long)]))
    #expect(fine.status == .ok)
    // In two frames.
    let token = String(repeating: "y", count: 16_000)
    let more = [("authorization", token), ("b", token), ("c", token)]
    #expect(try client.response(client.open(GRPCPath.range, rangeBody("k"), more)).status == .ok)
    // The block fits its frames but decodes to more than 64 KiB, because it repeats one field of HPACK's table.
    let stored: [UInt8] = [0x40, 1, 97] + literal("", long).dropFirst(2)
    let bomb = grpcHead(GRPCPath.range) + stored + [UInt8](repeating: 0xbe, count: 10_000)
    try client.send(HTTP2Frame(kind: HTTP2Frame.Kind.headers, flags: 5, stream: 101, payload: bomb))
    let rejected = try client.response(101)
    #expect(rejected.fields[":status"] == "431" || rejected.resetCode != nil)
    try client.socket.send(client.request(103, GRPCPath.range, rangeBody("k")))
    #expect(try client.response(103).status == .ok)
  }

  /// Incomplete requests beyond a connection's memory limit are rejected.
  @Test func incompleteRequestsBeyondAConnectionsMemoryLimitAreRejected() throws {
    let server = try RunningServer(.auto, heldBytesMax: 16 << 20)
    defer { server.stop() }
    let client = try GRPCSocket(server)
    // Each fits its stream's first window.
    let part = grpcMessage([UInt8](repeating: 1, count: 60_000)).dropLast(1_000)
    let ids = try (0..<120).map { _ in try client.open(GRPCPath.put, nil, isEnd: false) }
    for id in ids { try client.socket.send(client.data(id, Array(part), isEnd: false)) }
    let response = try client.response(try #require(ids.last))
    #expect(response.status == .resourceExhausted && response.text == "needletail: too many unfinished requests")
    #expect(try GRPCSocket(server).call(GRPCPath.range, rangeBody("k")).status == .ok)
  }

  @Test func openingMoreHTTP2StreamsThanTheAcknowledgedLimitGetsAGoAwayWithProtocolError() throws {
    var limits = HTTP2Limits.forTests
    limits.streams = 256
    let server = try RunningServer(.auto, http2: limits)
    defer { server.stop() }
    let client = try GRPCSocket(server)
    // The client must acknowledge the limit first.
    #expect(try client.call(GRPCPath.range, rangeBody("k")).status == .ok)
    let ids = try (0..<300).map { _ in try client.open(GRPCPath.put, nil, isEnd: false) }
    // The client has acknowledged the limit, so exceeding it is a protocol error.
    try client.drain()
    #expect(client.goAway?.code == .protocolError && ids.count > 256)
    let honest = try GRPCSocket(server)
    #expect(try honest.call(GRPCPath.range, rangeBody("k")).status == .ok)
    let all = try (0..<256).map { _ in try honest.open(GRPCPath.put, nil, isEnd: false) }
    for id in all { try honest.socket.send(honest.data(id, grpcMessage(putBody("k", [1])), isEnd: true)) }
    for id in all { #expect(try honest.response(id).status == .ok) }
  }

  /// Sends random frames, random bytes, and truncated or corrupted requests. The seed reproduces a failure.
  @Test(arguments: kinds, seeds(2)) func randomFramesNeitherStopTheServerNorLeakReadersOrWatchers(
    _ kind: ReactorKind, seed: UInt64
  ) throws {
    var random = SeededGenerator(seed)
    let server = try RunningServer(kind)
    defer { server.stop() }
    for _ in 0..<100 {
      let client = try GRPCSocket(server)
      var bytes: [UInt8] = []
      for i in 0..<Int.random(in: 1...30, using: &random) {
        bytes += fuzzed(client, UInt32(2 * i + 1), &random)
      }
      for _ in 0..<Int.random(in: 0...3, using: &random) where !bytes.isEmpty {
        bytes[Int.random(in: 0..<bytes.count, using: &random)] = UInt8.random(in: 0...255, using: &random)
      }
      try? client.socket.send(bytes)
      client.socket.finishSending()
      try client.drain()
    }
    #expect(try GRPCSocket(server).call(GRPCPath.put, putBody("k", [1])).status == .ok, "seed \(seed)")
    #expect(server.hasReaders(0))
    #expect(eventually { server.node.watch.figures.watchers.load(ordering: .relaxed) == 0 })
  }

  private func fuzzed(_ client: GRPCSocket, _ id: UInt32, _ random: inout SeededGenerator) -> [UInt8] {
    let paths = [
      GRPCPath.range, GRPCPath.put, GRPCPath.watch, GRPCPath.keepAlive, GRPCPath.rangeStream, GRPCPath.snapshot,
      GRPCPath.lock, "/x",
    ]
    let noise = (0..<Int.random(in: 0...60, using: &random)).map { _ in UInt8.random(in: 0...255, using: &random) }
    let bodies = [noise, putBody("fuzz", noise), rangeBody("fuzz"), SeenWatch(key: [0], end: [0], start: 1).request]
    let body = bodies.randomElement(using: &random) ?? []
    switch Int.random(in: 0..<6, using: &random) {
    case 0:
      return HTTP2Frame(
        kind: UInt8.random(in: 0...10, using: &random), flags: UInt8.random(in: 0...255, using: &random),
        stream: UInt32.random(in: 0...20, using: &random), payload: noise
      ).bytes
    case 1:
      let more = [("grpc-encoding", "gzip"), ("grpc-timeout", "\(Int.random(in: 0...99, using: &random))m")]
      return client.request(id, paths.randomElement(using: &random) ?? "", body, more, packed: true)
    case 2:
      return client.request(id, paths.randomElement(using: &random) ?? "", body)
        + HTTP2Frame(kind: HTTP2Frame.Kind.reset, stream: id, payload: bigEndian(HTTP2Error.cancel.rawValue)).bytes
    case 3:
      return client.request(id, paths.randomElement(using: &random) ?? "", body, isEnd: false)
        + client.data(id, noise, isEnd: Bool.random(using: &random))
    default:
      return client.request(id, paths.randomElement(using: &random) ?? "", body)
    }
  }
}
