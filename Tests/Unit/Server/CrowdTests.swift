// Many clients leave requests incomplete and responses unread. Their total memory is bounded, and small requests are
// still served.
import Foundation
import Glibc
import NeedletailClient
import NeedletailMVCC
import NeedletailServices
import NeedletailTransport
import TestSupport
import Testing

@testable import NeedletailFrontend

@Suite(.serialized) struct CrowdTests {
  private static let budget = 4 << 20
  private static let mebibyte = 1 << 20
  /// Buffers grow by doubling. A connection is throttled once its buffer exceeds 64 KiB.
  private static let throttledBytes = 128 << 10
  /// The buffers of the four exempt connections, for puts of 1 MiB.
  private static let exemptBytes = 4 * 2 * mebibyte

  private func greeted(_ server: RunningServer) throws -> PlainSocket {
    let socket = try PlainSocket(server.port)
    try socket.send(preface)
    _ = try socket.frame()
    return socket
  }

  /// Sends as much as the socket accepts, but never the request's end.
  private func sendIncomplete(_ request: [UInt8], on socket: PlainSocket) {
    _ = request.withUnsafeBytes { Glibc.send(socket.descriptor, $0.baseAddress, $0.count - 9, Int32(MSG_DONTWAIT)) }
  }

  /// Opens connections, and sends enough of a put on each to get it throttled. Also returns the rest of the request.
  private func beginPuts(_ count: Int, of size: Int, _ server: RunningServer) throws -> ([PlainSocket], [UInt8]) {
    let request = frame(.put, putBody("k", [UInt8](repeating: 7, count: size)), stream: 1)
    let sockets = try (0..<count).map { _ in try greeted(server) }
    for socket in sockets { try socket.send(Array(request[..<100_000])) }
    try #require(eventually { server.group.memory.held >= count * Self.throttledBytes })
    return (sockets, Array(request[100_000...]))
  }

  private func expectGrowthToStop(_ server: RunningServer) throws {
    let limit = Self.budget + 16 * Self.mebibyte
    #expect(eventually { server.group.memory.held >= limit })
    // Without the limit, these four sweeps would admit 16 more requests.
    sleep(2)
    #expect(server.group.memory.held <= limit + Self.exemptBytes)
    try expectService(server)
  }

  private func expectService(_ server: RunningServer, location: SourceLocation = #_sourceLocation) throws {
    let client = BlockingClient([try Endpoint("127.0.0.1:\(server.port)")], timeout: .seconds(20))
    _ = try client.put(PutRequest(key: [1], value: [UInt8](repeating: 1, count: 10_000)))
    #expect(try client.range(RangeRequest(.key([1]))).count == 1, sourceLocation: location)
    #expect(try GRPCSocket(server).call(GRPCPath.range, rangeBody("k")).status == .ok, sourceLocation: location)
  }

  @Test(.testClock, arguments: NativeFrontendTests.kinds)
  func incompleteRequestsStayWithinTheMemoryBudget(_ kind: ReactorKind) throws {
    // Each sweep lets four connections finish their requests beyond the budget.
    var limits = ReactorLimits.forTests
    limits.sweep_ms = Int32(hour_ms / 10)
    let server = try RunningServer(kind, reactors: 1, limits: limits, heldBytesMax: Self.budget)
    defer { server.stop() }
    let request = frame(.put, putBody("k", [UInt8](repeating: 7, count: Self.mebibyte)), stream: 1)
    var greedy = try (0..<30).map { _ in
      let socket = try greeted(server)
      sendIncomplete(request, on: socket)
      return socket
    }
    #expect(eventually { server.group.memory.timesExhausted > 0 })
    usleep(100_000)
    // Each connection may exceed the budget by one receive.
    #expect(server.group.memory.held <= Self.budget + 30 * (256 << 10), "\(server.group.memory.held)")
    try expectService(server)
    greedy.removeAll()
    // Only a sweep notices that the peer of a throttled connection has closed it.
    for _ in 0..<100 where server.group.memory.held > 0 { try server.advanceClock(ms: hour_ms / 10) }
    #expect(eventually { server.group.memory.held == 0 })
    let socket = try greeted(server)
    try socket.send(request)
    #expect(try socket.frame().header.code == .ok)
  }

  /// Four connections at a time may finish their requests beyond the budget. These pause, continue and never finish.
  @Test(.tags(.long), arguments: NativeFrontendTests.kinds)
  func stalledRequestsStopExceedingTheMemoryBudgetAt16MiB(_ kind: ReactorKind) throws {
    let server = try RunningServer(kind, reactors: 1, heldBytesMax: Self.budget)
    defer { server.stop() }
    let (greedy, rest) = try beginPuts(60, of: Self.mebibyte, server)
    // The exemptions of these sweeps must not add up.
    sleep(2)
    for socket in greedy { sendIncomplete(rest, on: socket) }
    try expectGrowthToStop(server)
    withExtendedLifetime(greedy) {}
  }

  /// The requests arrive before the budget is exhausted, so the receives that have completed cannot be cancelled.
  @Test(arguments: NativeFrontendTests.kinds)
  func aBurstOfStalledRequestsStopsExceedingTheMemoryBudgetAt16MiB(_ kind: ReactorKind) throws {
    let server = try RunningServer(kind, reactors: 1, heldBytesMax: Self.budget)
    defer { server.stop() }
    let request = frame(.put, putBody("k", [UInt8](repeating: 7, count: Self.mebibyte)), stream: 1)
    let greedy = try (0..<60).map { _ in try greeted(server) }
    for socket in greedy { sendIncomplete(request, on: socket) }
    try expectGrowthToStop(server)
    withExtendedLifetime(greedy) {}
  }

  @Test(arguments: NativeFrontendTests.kinds)
  func anExhaustedMemoryBudgetAlsoThrottlesConnectionsThatWereIdle(_ kind: ReactorKind) throws {
    let server = try RunningServer(kind, reactors: 1, heldBytesMax: Self.budget)
    defer { server.stop() }
    let idle = try (0..<60).map { _ in try greeted(server) }
    let (stalled, _) = try beginPuts(200, of: Self.mebibyte, server)
    let request = frame(.put, putBody("k", [UInt8](repeating: 7, count: Self.mebibyte)), stream: 1)
    for socket in idle {
      sendIncomplete(request, on: socket)
      // The handshake waits for the reactor, so each request finds all receive buffers free.
      _ = try greeted(server)
    }
    #expect(eventually { server.group.memory.held >= 260 * Self.throttledBytes })
    #expect(server.group.memory.held <= 260 * Self.throttledBytes + Self.exemptBytes)
    withExtendedLifetime((idle, stalled)) {}
  }

  @Test(arguments: NativeFrontendTests.kinds)
  func concurrentLargePutsCompleteEvenIfTheirFirstPartsFarExceedTheMemoryBudget(_ kind: ReactorKind) throws {
    let server = try RunningServer(kind, reactors: 1, heldBytesMax: Self.budget)
    defer { server.stop() }
    let (sockets, rest) = try beginPuts(200, of: 110_000, server)
    // Every second client has begun its next request, so its input never becomes empty.
    let next = frame(.range, rangeBody("absent"), stream: 2)
    for (i, socket) in sockets.enumerated() { try socket.send(rest + next.prefix(i % 2 * 5)) }
    for socket in sockets { #expect(try socket.frame().header.code == .ok) }
    for (i, socket) in sockets.enumerated() {
      try socket.send(Array(next.dropFirst(i % 2 * 5)))
      #expect(try socket.frame().header.stream == 2)
    }
    #expect(eventually { server.group.memory.held == 0 })
  }

  /// Once memory is free again, the paused requests are read and served.
  @Test(arguments: NativeFrontendTests.kinds) func requestsPausedByTheMemoryBudgetResumeOnceMemoryIsFreed(
    _ kind: ReactorKind
  ) throws {
    let server = try RunningServer(kind, reactors: 1, heldBytesMax: Self.mebibyte)
    defer { server.stop() }
    let request = frame(.put, putBody("k", [UInt8](repeating: 7, count: Self.mebibyte)), stream: 1)
    let sockets = try (0..<4).map { _ in try greeted(server) }
    let senders = sockets.map { socket in Thread { try? socket.send(request) } }
    for sender in senders { sender.start() }
    // The other requests pause at least one. Each completes when the earlier ones have.
    for socket in sockets { #expect(try socket.frame().header.code == .ok) }
    #expect(server.group.memory.timesExhausted > 0)
    #expect(eventually { server.group.memory.held == 0 })
  }

  /// Pipelines ranges whose responses are built inline, and gets of single large values.
  @Test(arguments: NativeFrontendTests.kinds)
  func unreadRangeResponsesHoldAtMostTheMemoryBudgetPlusTwoChunksPerConnection(_ kind: ReactorKind) throws {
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
    // A chunked response holds two chunks, each with a value of 500 kB, in buffers that grow by doubling.
    #expect(server.group.memory.held <= Self.budget + 40 * 2 * Self.mebibyte, "\(server.group.memory.held)")
    try expectService(server)
    // A client that starts reading late receives every response.
    for stream in 1...8 {
      let (header, body) = try greedy[0].frame()
      #expect(header.stream == stream && header.code == .ok && body.count > 3_500_000)
    }
    greedy = []
    #expect(eventually { server.group.memory.held == 0 })
  }

  /// An idle connection releases the buffer capacity that a large response left.
  @Test(arguments: NativeFrontendTests.kinds) func idleConnectionsReleaseTheirBuffers(_ kind: ReactorKind) throws {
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

  @Test func unreadWatchStreamsUseBoundedMemoryAndDoNotStarveAWatchThatIsBeingRead() throws {
    let all = 1 << 20
    let server = try RunningServer(.auto, reactors: 1) {
      $0.watch.allStreamsBytes = all
      $0.watch.ringBytes = 64 << 10
    }
    defer { server.stop() }
    let create = SeenWatch(key: [0], end: [0], start: 0).request
    let (connections, streams) = (8, 100)
    // With a zero window, all events stay in the server.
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
    // A client that reads receives every event, although the budget is exhausted.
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

  @Test func aWatchOverThePerConnectionLimitIsCancelledWhileOtherConnectionsCanStillWatch() throws {
    let server = try RunningServer(.auto) { $0.watch.connectionWatchersMax = 3 }
    defer { server.stop() }
    let create = SeenWatch(key: [1], end: [], start: 0).request
    let client = try GRPCSocket(server)
    let responses = try (0..<4).map { _ in
      let stream = try client.open(GRPCPath.watch, create, isEnd: false)
      return try client.messages(stream, 1)[0].withUnsafeBytes { try WatchResponse($0) }
    }
    #expect(responses.map(\.canceled) == [false, false, false, true])
    #expect(responses[3].cancelReason == "needletail: a connection may have at most 3 watches")
    let other = try GRPCSocket(server)
    let stream = try other.open(GRPCPath.watch, create, isEnd: false)
    #expect(try !other.messages(stream, 1)[0].withUnsafeBytes { try WatchResponse($0) }.canceled)
  }

  /// Takes every slot for large ranges with a response that is never read. Also returns the request.
  private func holdAllSlots(_ server: RunningServer) throws -> ([GRPCSocket], [UInt8]) {
    let client = BlockingClient([try Endpoint("127.0.0.1:\(server.port)")], timeout: .seconds(20))
    for i in 0..<4 {
      _ = try client.put(PutRequest(key: Array("k\(i)".utf8), value: [UInt8](repeating: 1, count: 300_000)))
    }
    let all = RangeRequest(.prefix(Array("k".utf8))).encoded()
    let slow = try (0..<RangeLimits.slots).map { _ in
      let client = try GRPCSocket(server, window: 0)
      let call = try client.open(GRPCPath.range, all)
      // Only the response's headers prove that the range has a slot. The count of readers includes the reactor's own.
      while client.responses[call] == nil { try #require(try client.step() != nil) }
      return client
    }
    #expect(server.hasReaders(RangeLimits.slots))
    return (slow, all)
  }

  @Test(.testClock) func anUnreadGRPCRangeResponseIsAbortedOnlyWhenAnotherLargeRangeWaitsToRun() throws {
    var timeouts = RangeTimeouts.forTests
    (timeouts.unread_ms, timeouts.check_ms) = (hour_ms, hour_ms / 10)
    let server = try RunningServer(.auto, reactors: 1, ranges: timeouts) { $0.inlineResponseLimit = 10_000 }
    defer { server.stop() }
    let (slow, all) = try holdAllSlots(server)
    for _ in 0..<20 { try server.advanceClock(ms: timeouts.check_ms) }
    #expect(server.hasReaders(RangeLimits.slots))
    for _ in 0..<3 {
      let client = try GRPCSocket(server)
      let call = try client.open(GRPCPath.range, all)
      // A response counts as unread only from the check at which the client has acknowledged its headers.
      for _ in 0..<20 { try server.advanceClock(ms: timeouts.check_ms) }
      let response = try client.response(call)
      #expect(response.status == .ok && response.data.count > 1_200_000)
    }
    // The first of the three freed a slot, which the other two reused.
    #expect(server.hasReaders(RangeLimits.slots - 1))
    withExtendedLifetime(slow) {}
  }

  @Test(.testClock) func aLargeRangeThatWaitsTooLongForASlotIsRejected() throws {
    var timeouts = RangeTimeouts.forTests
    timeouts.wait_ms = hour_ms
    let server = try RunningServer(.auto, reactors: 1, ranges: timeouts) { $0.inlineResponseLimit = 10_000 }
    defer { server.stop() }
    let (slow, all) = try holdAllSlots(server)
    let client = try GRPCSocket(server)
    let call = try client.open(GRPCPath.range, all)
    try server.advanceClock(ms: hour_ms / 2)
    #expect(
      try client.call(GRPCPath.range, rangeBody("absent")).status == .ok && client.responses[call]?.isEnded != true)
    try server.advanceClock(ms: hour_ms / 2)
    #expect(try client.response(call).text == StatusError.tooManyLargeRanges.message)
    withExtendedLifetime(slow) {}
  }
}
