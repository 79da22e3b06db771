// Many clients that leave unfinished what they begin and untaken what they asked for: what all of them hold has a bound, and who
// asks for little is served as ever.
import Foundation
import Glibc
import NeedletailClient
import NeedletailFrontend
import NeedletailMVCC
import NeedletailServices
import NeedletailTransport
import Testing

@Suite(.serialized) struct CrowdTests {
  private static let budget = 4 << 20
  private static let mebibyte = 1 << 20

  private func greeted(_ server: RunningServer) throws -> PlainSocket {
    let socket = try PlainSocket(server.port)
    try socket.send(preface)
    _ = try socket.frame()
    return socket
  }

  private func expectService(_ server: RunningServer, location: SourceLocation = #_sourceLocation) throws {
    let client = BlockingClient([try Endpoint("127.0.0.1:\(server.port)")], timeout: .seconds(20))
    _ = try client.put(PutRequest(key: [1], value: [UInt8](repeating: 1, count: 10_000)))
    #expect(try client.range(RangeRequest(.key([1]))).count == 1, sourceLocation: location)
    #expect(try GRPCSocket(server).call(GRPCPath.range, rangeBody("k")).status == 0, sourceLocation: location)
  }

  @Test(arguments: NativeFrontendTests.kinds) func unfinishedRequests(_ kind: ReactorKind) throws {
    let server = try RunningServer(kind, reactors: 1, heldBytesMax: Self.budget)
    defer { server.stop() }
    let request = frame(.put, putBody("k", [UInt8](repeating: 7, count: Self.mebibyte)), stream: 1)
    var greedy: [PlainSocket] = []
    for _ in 0..<30 {
      let socket = try greeted(server)
      // As much as the sockets take.
      _ = request.withUnsafeBytes { Glibc.send(socket.descriptor, $0.baseAddress, $0.count - 9, Int32(MSG_DONTWAIT)) }
      greedy.append(socket)
    }
    #expect(eventually { server.group.memory.timesExhausted > 0 })
    usleep(100_000)
    // A receive more for each than it may have.
    #expect(server.group.memory.held <= Self.budget + 30 * (256 << 10), "\(server.group.memory.held)")
    try expectService(server)
    greedy = []
    #expect(eventually { server.group.memory.held == 0 })
    let socket = try greeted(server)
    try socket.send(request)
    #expect(try socket.frame().header.status == 0)
  }

  /// Once there is room again, what waited is read and answered.
  @Test(arguments: NativeFrontendTests.kinds) func stoppedRequestsGoOn(_ kind: ReactorKind) throws {
    let server = try RunningServer(kind, reactors: 1, heldBytesMax: Self.mebibyte)
    defer { server.stop() }
    let request = frame(.put, putBody("k", [UInt8](repeating: 7, count: Self.mebibyte)), stream: 1)
    let sockets = try (0..<4).map { _ in try greeted(server) }
    let senders = sockets.map { socket in Thread { try? socket.send(request) } }
    for sender in senders { sender.start() }
    // One of them at least is held up by the others; all come to their end as those before are done.
    for socket in sockets { #expect(try socket.frame().header.status == 0) }
    #expect(server.group.memory.timesExhausted > 0)
    #expect(eventually { server.group.memory.held == 0 })
  }

  /// Pipelined ranges of which each is made at once, and single pairs that are large.
  @Test(arguments: NativeFrontendTests.kinds) func untakenAnswers(_ kind: ReactorKind) throws {
    let server = try RunningServer(kind, reactors: 1, heldBytesMax: Self.budget)
    defer { server.stop() }
    let client = BlockingClient([try Endpoint("127.0.0.1:\(server.port)")], timeout: .seconds(20))
    for i in 0..<7 {
      _ = try client.put(PutRequest(key: Array("k\(i)".utf8), value: [UInt8](repeating: 1, count: 500_000)))
    }
    var greedy = try (0..<40).map { i in
      let socket = try greeted(server)
      let body = i % 2 == 0 ? RangeRequest(.prefix(Array("k".utf8))).encoded() : rangeBody("k1")
      for stream in 1...8 { try socket.send(frame(.range, body, stream: UInt32(stream))) }
      return socket
    }
    #expect(eventually { server.group.memory.timesExhausted > 0 })
    usleep(100_000)
    // Those in pieces hold two, each a pair of half a megabyte, in buffers that double.
    #expect(server.group.memory.held <= Self.budget + 40 * 2 * Self.mebibyte, "\(server.group.memory.held)")
    try expectService(server)
    // Who reads after all gets everything.
    for stream in 1...8 {
      let (header, body) = try greedy[0].frame()
      #expect(header.stream == stream && header.status == 0 && body.count > 3_500_000)
    }
    greedy = []
    #expect(eventually { server.group.memory.held == 0 })
  }

  /// What a connection's buffers keep from a large answer they give back when it is quiet.
  @Test(arguments: NativeFrontendTests.kinds) func quietConnectionsHoldNothing(_ kind: ReactorKind) throws {
    let server = try RunningServer(kind, reactors: 1)
    defer { server.stop() }
    let client = BlockingClient([try Endpoint("127.0.0.1:\(server.port)")], timeout: .seconds(20))
    _ = try client.put(PutRequest(key: Array("k".utf8), value: [UInt8](repeating: 1, count: 200_000)))
    let socket = try greeted(server)
    try socket.send(frame(.range, rangeBody("k"), stream: 1))
    #expect(try socket.frame().body.count > 200_000)
    #expect(eventually { server.group.memory.held == 0 })
    try socket.send(frame(.range, rangeBody("k"), stream: 1))
    #expect(try socket.frame().body.count > 200_000)
  }

  @Test func unreadWatchesShareABudget() throws {
    let all = 1 << 20
    let server = try RunningServer(.auto, reactors: 1) {
      $0.watch.allStreamsBytes = all
      $0.watch.ringBytes = 64 << 10
    }
    defer { server.stop() }
    let create = SeenWatch(key: [0], end: [0], start: 0).request
    let (connections, streams) = (8, 100)
    // Windows that let nothing through: all events stay here.
    let greedy = try (0..<connections).map { _ in
      let client = try GRPCSocket(server, window: 0)
      for _ in 0..<streams { try client.open(GRPCPath.watch, create, isEnd: false) }
      return client
    }
    let figures = server.node.watch.figures
    #expect(eventually { figures.watchers.load(ordering: .relaxed) == connections * streams })
    let reading = try GRPCSocket(server)
    let watch = try reading.open(GRPCPath.watch, SeenWatch(key: [1], end: [], start: 0).request, isEnd: false)
    #expect(try reading.messages(watch, 1).count == 1)
    let client = BlockingClient([try Endpoint("127.0.0.1:\(server.port)")], timeout: .seconds(20))
    for i in 0..<60 {
      _ = try client.put(PutRequest(key: [1], value: [UInt8](repeating: UInt8(i), count: 2_000)))
    }
    // Whoever reads gets them all, however crowded it is.
    var (events, messages) = (0, 1)
    while events < 60 {
      messages += 1
      let message = try #require(try reading.messages(watch, messages).dropFirst(messages - 1).first)
      events += try message.withUnsafeBytes { try WatchResponse($0) }.events.count
    }
    let most = all / 4 * 5 + connections * streams * (4 << 10)
    #expect(figures.outstandingBytes.load(ordering: .relaxed) <= most)
    withExtendedLifetime(greedy) {}
  }

  @Test func aConnectionHasItsShareOfWatches() throws {
    let server = try RunningServer(.auto) { $0.watch.connectionWatchersMax = 3 }
    defer { server.stop() }
    let create = SeenWatch(key: [1], end: [], start: 0).request
    let client = try GRPCSocket(server)
    let answers = try (0..<4).map { _ in
      let stream = try client.open(GRPCPath.watch, create, isEnd: false)
      return try client.messages(stream, 1)[0].withUnsafeBytes { try WatchResponse($0) }
    }
    #expect(answers.map(\.canceled) == [false, false, false, true])
    #expect(answers[3].cancelReason == "needletail: a connection may have at most 3 watches")
    let other = try GRPCSocket(server)
    let stream = try other.open(GRPCPath.watch, create, isEnd: false)
    #expect(try !other.messages(stream, 1)[0].withUnsafeBytes { try WatchResponse($0) }.canceled)
  }

  /// Over gRPC as over the native protocol: who takes nothing gives up his place.
  @Test func slowReadersGiveUpTheirPlaces() throws {
    let server = try RunningServer(.auto, reactors: 1) { $0.inlineResponseLimit = 10_000 }
    defer { server.stop() }
    let client = BlockingClient([try Endpoint("127.0.0.1:\(server.port)")], timeout: .seconds(20))
    for i in 0..<4 {
      _ = try client.put(PutRequest(key: Array("k\(i)".utf8), value: [UInt8](repeating: 1, count: 300_000)))
    }
    let all = RangeRequest(.prefix(Array("k".utf8))).encoded()
    let slow = try (0..<48).map { _ in
      let client = try GRPCSocket(server, window: 0)
      try client.open(GRPCPath.range, all)
      return client
    }
    #expect(server.hasReaders(48))
    usleep(400_000)
    for _ in 0..<3 {
      let answer = try GRPCSocket(server).call(GRPCPath.range, all)
      #expect(answer.status == 0 && answer.data.count > 1_200_000)
    }
    withExtendedLifetime(slow) {}
  }
}
