// The native protocol over real sockets, with valid and invalid input.
import Foundation
import NeedletailMVCC
import NeedletailTransport
import NeedletailServer
import TestSupport
import Testing

@Suite(.serialized) struct NativeFrontendTests {
  static let kinds = reactorKinds

  /// Connects, sends the preface and reads the Hello.
  private func greeted(_ server: RunningServer) throws -> PlainSocket {
    let socket = try PlainSocket(server.port)
    try socket.send(preface)
    let (header, body) = try socket.frame()
    #expect(header.method == .hello && header.stream == 0 && header.isResponse && header.code == .ok)
    let hello = try body.withUnsafeBytes { try Hello($0) }
    #expect(hello.version == 1 && hello.maxBodyBytes >= 1_572_864)
    return socket
  }

  private func text(_ body: [UInt8]) -> String { String(decoding: body, as: UTF8.self) }

  @Test(arguments: kinds) func aNativeProtocolPutSplitAcrossTwoSocketWritesAtAnyByteIsAppliedExactlyOnce(
    _ kind: ReactorKind
  ) throws {
    let server = try RunningServer(kind)
    defer { server.stop() }
    let requests = preface + frame(.put, putBody("key", [1, 2, 3]), stream: 1) + frame(.health, [], stream: 2)
    for cut in 0...requests.count {
      let socket = try PlainSocket(server.port)
      try socket.send(Array(requests[..<cut]))
      if cut % 8 == 3 { usleep(300) }
      try socket.send(Array(requests[cut...]))
      _ = try socket.frame()
      // Responses may arrive in any order, because the put waits for the disk.
      let responses = [try socket.frame(), try socket.frame()].sorted { $0.header.stream < $1.header.stream }
      #expect(
        responses.map(\.header.stream) == [1, 2] && responses.allSatisfy { $0.header.code == .ok }, "cut at \(cut)")
      try socket.send(frame(.range, rangeBody("key"), stream: 3))
      let (header, body) = try socket.frame()
      #expect(header.code == .ok && header.stream == 3)
      let response = try body.withUnsafeBytes { try RangeResponse($0) }
      #expect(response.kvs.map(\.value) == [[1, 2, 3]] && response.kvs.first?.version == Int64(cut) + 1)
    }
  }

  /// The batch's snapshot contains every write that was acknowledged, on any connection, before the read was sent.
  @Test(arguments: kinds) func readsSeeAcknowledgedWritesOfOtherConnections(_ kind: ReactorKind) throws {
    let server = try RunningServer(kind)
    defer { server.stop() }
    let writer = try greeted(server)
    let readers = try (0..<4).map { _ in try greeted(server) }
    for round in 1...200 {
      let value = Array("\(round)".utf8)
      try writer.send(frame(.put, putBody("k", value), stream: UInt32(round)))
      #expect(try writer.frame().header.code == .ok)
      for reader in readers { try reader.send(frame(.range, rangeBody("k"), stream: UInt32(round))) }
      for reader in readers {
        let (_, body) = try reader.frame()
        let response = try body.withUnsafeBytes { try RangeResponse($0) }
        #expect(response.kvs.first?.value == value)
      }
    }
  }

  /// Gets that arrive together are looked up in a batch. Each must receive the same response as a single get.
  @Test(arguments: seeds(4)) func pipelinedGetsReturnTheSameResponsesAsSingleGets(seed: UInt64) throws {
    var generator = SeededGenerator(seed)
    let server = try RunningServer(reactorKinds[Int(seed % UInt64(reactorKinds.count))])
    defer { server.stop() }
    let socket = try greeted(server)
    for i in 0..<40 {
      // Some values exceed the limit of buffered response bytes.
      let value = [UInt8](repeating: UInt8(i), count: i % 8 == 7 ? 400_000 : i * 9)
      try socket.send(frame(.put, putBody("key\(i)", value), stream: 1))
      #expect(try socket.frame().header.code == .ok)
    }
    for _ in 0..<10 {
      let requests = (0..<Int.random(in: 1...60, using: &generator)).map { i in
        let key = "key\(Int.random(in: 0..<50, using: &generator))"
        let stream = UInt32(i + 1)
        return switch Int.random(in: 0..<20, using: &generator) {
        case 0: frame(.range, rangeBody(key) + [0x38, 1], stream: stream)
        case 1: frame(.range, [0x0a, 0x7f], stream: stream)
        case 2: frame(.range, [], stream: stream)
        case 3: frame(99, [], stream: stream)
        case 4: frame(.range, rangeBody(String(repeating: key, count: 40)), stream: stream)
        default: frame(.range, rangeBody(key), stream: stream)
        }
      }
      let alone = try requests.map { request in
        try socket.send(request)
        return try socket.frame()
      }
      try socket.send(Array(requests.joined()))
      for one in alone {
        let (header, body) = try socket.frame()
        #expect(header == one.header && body == one.body)
      }
    }
  }

  /// Gets of several connections are batched too. A split or pipelined request on one connection does not affect the
  /// others.
  @Test(arguments: kinds) func getsBatchedAcrossConnectionsReturnTheSameResponsesAsGetsSentOneAtATime(
    _ kind: ReactorKind
  )
    throws
  {
    var generator = SeededGenerator(1)
    let server = try RunningServer(kind, reactors: 1)
    defer { server.stop() }
    let busy = try greeted(server)
    let large = [UInt8](repeating: 1, count: 300_000)
    try busy.send(frame(.put, putBody("large", large), stream: 1))
    #expect(try busy.frame().header.code == .ok)
    let sockets = try (0..<40).map { _ in try greeted(server) }
    for i in 0..<40 {
      try busy.send(frame(.put, putBody("key\(i)", [UInt8](repeating: UInt8(i), count: i * 9)), stream: 1))
      #expect(try busy.frame().header.code == .ok)
    }
    for _ in 0..<30 {
      let requests = sockets.indices.map { i in
        let get = frame(.range, rangeBody("key\(Int.random(in: 0..<50, using: &generator))"), stream: UInt32(i + 1))
        return Int.random(in: 0..<8, using: &generator) == 0 ? get + get : get
      }
      let alone = try zip(sockets, requests).map { socket, request in
        try socket.send(request)
        return try socket.frame()
      }
      for (socket, request) in zip(sockets, requests) where request.count > 30 { _ = try socket.frame() }
      // These large reads keep the reactor busy while the other requests arrive.
      for _ in 0..<8 { try busy.send(frame(.range, rangeBody("large"), stream: 2)) }
      let cuts = requests.map { Int.random(in: 0..<4, using: &generator) == 0 ? $0.count / 2 : $0.count }
      for (i, socket) in sockets.enumerated() { try socket.send(Array(requests[i][..<cuts[i]])) }
      for (i, socket) in sockets.enumerated() where cuts[i] < requests[i].count {
        try socket.send(Array(requests[i][cuts[i]...]))
      }
      for _ in 0..<8 { #expect(try busy.frame().body.count > large.count) }
      for (i, socket) in sockets.enumerated() {
        for _ in 0..<(requests[i].count > 30 ? 2 : 1) {
          let (header, body) = try socket.frame()
          #expect(header == alone[i].header && body == alone[i].body)
        }
      }
    }
  }

  /// An invalid frame may follow a get. The get's response precedes the error.
  @Test func getsPipelinedBeforeAMalformedFrameAreAnsweredBeforeTheProtocolError() throws {
    let server = try RunningServer(.epoll)
    defer { server.stop() }
    let socket = try greeted(server)
    let gets = (1...3).flatMap { frame(.range, rangeBody("none"), stream: $0) }
    try socket.send(gets + frame(.range, rangeBody("none"), stream: 0))
    for stream in 1...3 {
      let header = try socket.frame().header
      #expect(header.stream == UInt32(stream) && header.code == .ok)
    }
    let rejection = try socket.frame().header
    #expect(rejection.stream == 0 && rejection.code == .invalidArgument)
  }

  @Test(arguments: kinds) func anInvalidRequestFailsOnlyItsOwnStream(_ kind: ReactorKind) throws {
    let server = try RunningServer(kind)
    defer { server.stop() }
    let socket = try greeted(server)
    let large = putBody("k", [UInt8](repeating: 7, count: 1_572_864))
    let cases: [([UInt8], StatusCode, String)] = [
      (frame(99, [1, 2, 3], stream: 1), .unimplemented, "unknown method 99"),
      (frame(13, [], stream: 2), .unimplemented, "unknown method 13"),
      (frame(.range, [0xff, 0xff], stream: 3), .invalidArgument, "malformed RangeRequest"),
      (frame(.put, [0x0a, 0x7f], stream: 4), .invalidArgument, "malformed PutRequest"),
      (frame(.range, [], stream: 5), .invalidArgument, "etcdserver: key is not provided"),
      (frame(.put, putBody("", [1]), stream: 6), .invalidArgument, "etcdserver: key is not provided"),
      (frame(.put, large, stream: 7), .invalidArgument, "etcdserver: request is too large"),
      (frame(.watch, [0x0a, 0x7f], stream: 8), .invalidArgument, "malformed WatchRequest"),
      (frame(.watch, large, stream: 9), .invalidArgument, "etcdserver: request is too large"),
    ]
    for (i, (bytes, code, message)) in cases.enumerated() {
      try socket.send(bytes)
      let (header, body) = try socket.frame()
      #expect(header.stream == UInt32(i) + 1 && header.code == code && text(body).contains(message))
    }
    try socket.send(frame(.health, [], stream: 100))
    #expect(try socket.frame().header.code == .ok)
  }

  @Test(arguments: kinds) func malformedFramesEndTheirConnectionOnly(_ kind: ReactorKind) throws {
    let server = try RunningServer(kind)
    defer { server.stop() }
    let bystander = try greeted(server)
    let cases: [([UInt8], StatusCode, String)] = [
      (
        frame(1, [], stream: 1, length: 3 << 20) + [UInt8](repeating: 1, count: 5_000), .resourceExhausted,
        "over the limit"
      ),
      (frame(1, [], stream: 1, length: .max), .resourceExhausted, "over the limit"),
      (frame(1, [], stream: 1, flags: 1), .invalidArgument, "answer flag"),
      (frame(1, [], stream: 1, flags: 0x80), .invalidArgument, "unknown flags"),
      (frame(1, [], stream: 0), .invalidArgument, "stream 0"),
      ([UInt8](repeating: 0xee, count: 100_000), .resourceExhausted, "over the limit"),
    ]
    for (bytes, code, message) in cases {
      let socket = try greeted(server)
      try socket.send(frame(.health, [], stream: 9) + bytes)
      #expect(try socket.frame().header.stream == 9)
      let (header, body) = try socket.frame()
      #expect(header.stream == 0 && header.code == code && text(body).contains(message))
      #expect(try socket.isAtEnd())
    }
    let truncated = try greeted(server)
    try truncated.send(Array(frame(.health, [1, 2], stream: 1).dropLast()))
    truncated.finishSending()
    #expect(text(try truncated.frame().body).contains("ended within a frame"))
    #expect(try truncated.isAtEnd())
    try bystander.send(frame(.health, [], stream: 1))
    #expect(try bystander.frame().header.code == .ok)
  }

  @Test(arguments: kinds) func aConnectionWithAnUnknownProtocolOrProtocolVersionIsRejected(_ kind: ReactorKind) throws {
    let server = try RunningServer(kind)
    defer { server.stop() }
    for (bytes, message) in [
      (Array("NEEDLE\0\u{2}".utf8), "unsupported protocol version 2"), ([0x16, 0x03, 0x01], "neither the native"),
    ] {
      let socket = try PlainSocket(server.port)
      try socket.send(bytes)
      let (header, body) = try socket.frame()
      #expect(header.stream == 0 && header.code != .ok && text(body).contains(message))
      #expect(try socket.isAtEnd())
    }
  }

  /// Random bytes after a valid preface get a response or an error. The server does not crash, and serves other
  /// clients.
  @Test(arguments: kinds, seeds(2)) func theServerKeepsServingAfterReceivingRandomBytesOnNativeProtocolConnections(
    _ kind: ReactorKind, seed: UInt64
  ) throws {
    let server = try RunningServer(kind)
    defer { server.stop() }
    var random = SeededGenerator(seed)
    for _ in 0..<200 {
      let socket = try PlainSocket(server.port)
      let length = Int.random(in: 1...400, using: &random)
      var bytes = (0..<length).map { _ in UInt8.random(in: 0...255, using: &random) }
      // Half of the inputs have a valid header, so that the garbage reaches the decoders.
      if Bool.random(using: &random) {
        let method = [UInt16](arrayLiteral: 1, 2, 3, 16, 17).randomElement(using: &random) ?? 1
        bytes = frame(method, bytes, stream: 1)
      }
      try socket.send((Bool.random(using: &random) ? preface : []) + bytes)
      socket.finishSending()
      _ = try socket.receiveToEnd()
    }
    let socket = try greeted(server)
    try socket.send(frame(.status, [], stream: 1))
    let (header, body) = try socket.frame()
    let status = try body.withUnsafeBytes { try StatusResponse($0) }
    #expect(header.code == .ok && status.version == Version.compatible && status.leader == status.header.memberID)
  }

  /// After a stop during writes, every response is complete and every acknowledged write survives a restart.
  @Test(arguments: kinds) func aShutdownUnderLoadLosesNoAcknowledgedWrite(_ kind: ReactorKind) throws {
    let server = try RunningServer(kind)
    let socket = try greeted(server)
    var requests: [UInt8] = []
    for i in 1...500 { requests += frame(.put, putBody("key \(i)", [1]), stream: UInt32(i)) }
    try socket.send(requests)
    #expect(try socket.frame().header.code == .ok)
    let stopping = Thread { server.stop() }
    stopping.start()
    var rest = try socket.receiveToEnd()[...]
    var answered: UInt64 = 1
    while rest.count >= FrameHeader.byteCount {
      let header = Array(rest.prefix(FrameHeader.byteCount)).withUnsafeBytes { FrameHeader(loading: $0.baseAddress!) }
      rest = rest.dropFirst(FrameHeader.byteCount + Int(header.length))
      if header.code == .ok { answered += 1 }
    }
    #expect(rest.isEmpty)
    server.stop()
    let again = try RunningNode(server.path)
    defer { again.node.stop() }
    let reader = try again.node.server.makeReader()
    defer { reader.free() }
    let revision = reader.pin().word(StoreWord.revision)
    reader.unpin()
    #expect(revision >= Store.firstRevision + answered && revision <= Store.firstRevision + 500)
    #expect(again.node.replayedEntries == 0)
  }
}
