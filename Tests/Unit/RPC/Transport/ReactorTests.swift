import Foundation
import Glibc
import TestSupport
import Testing

@testable import NeedletailTransport

/// Both transports go through the same tests.
@Suite(.serialized)
struct ReactorTests {
  static let kinds = reactorKinds

  @Test(arguments: kinds)
  func pipelinedRequestsAreAnsweredInOrderWhereverTheirBytesAreSplitAcrossWrites(_ kind: ReactorKind) throws {
    let server = try EchoServer(kind)
    defer { server.stop() }
    let stream = request("E", "first") + request("E", "") + request("E", "the third one is longer") + request("E", "4")
    let expected = stream
    for cut in 0...stream.count {
      let socket = try PlainSocket(server)
      try socket.send(Array(stream[..<cut]))
      if cut > 0 && cut < stream.count { usleep(500) }
      try socket.send(Array(stream[cut...]))
      #expect(try socket.receive(exactly: expected.count) == expected, "cut at \(cut)")
    }
    // One byte at a time.
    let socket = try PlainSocket(server)
    for byte in stream { try socket.send([byte]) }
    #expect(try socket.receive(exactly: expected.count) == expected)
  }

  @Test(arguments: kinds)
  func aLargeRequestArrivesIntact(_ kind: ReactorKind) throws {
    let server = try EchoServer(kind)
    defer { server.stop() }
    let socket = try PlainSocket(server)
    let payload = [UInt8](count: (1 << 20) - 1) { $0 &* 2_654_435_761 >> 13 }
    let message = request("E", payload)
    let sender = Thread { try? socket.send(message + message) }
    sender.start()
    #expect(try socket.frame() == [UInt8(ascii: "E")] + payload)
    #expect(try socket.frame() == [UInt8(ascii: "E")] + payload)
  }

  @Test(arguments: kinds)
  func aReactorDeliversItsHandlersErrorReplyBeforeClosingAConnectionWithUnreadInput(_ kind: ReactorKind) throws {
    let server = try EchoServer(kind)
    defer { server.stop() }
    let socket = try PlainSocket(server)
    let garbage = [UInt8](repeating: 0xff, count: 300_000)
    try socket.send(request("E", "ok") + garbage)
    let response = try socket.receiveToEnd()
    #expect(response == request("E", "ok") + Array("bad frame".utf8))
  }

  @Test(arguments: kinds)
  func aClientThatHalfClosesItsConnectionStillReceivesAllPendingResponses(_ kind: ReactorKind) throws {
    let server = try EchoServer(kind)
    defer { server.stop() }
    let socket = try PlainSocket(server)
    try socket.send(request("E", "now") + request("D", "later"))
    socket.finishSending()
    #expect(try socket.receiveToEnd() == request("E", "now") + request("D", "later"))
    #expect(eventually { server.connections() == 0 })
  }

  @Test(arguments: kinds)
  func aRequestCutOffByAHalfCloseGetsATruncationErrorAfterTheEarlierResponses(_ kind: ReactorKind) throws {
    let server = try EchoServer(kind)
    defer { server.stop() }
    let socket = try PlainSocket(server)
    try socket.send(request("E", "whole") + Array(request("E", "cut off").dropLast()))
    socket.finishSending()
    #expect(try socket.receiveToEnd() == request("E", "whole") + Array("abandoned: truncated".utf8))
  }

  @Test(arguments: kinds)
  func asynchronousResponsesToPipelinedRequestsArriveInRequestOrder(_ kind: ReactorKind) throws {
    let server = try EchoServer(kind)
    defer { server.stop() }
    let socket = try PlainSocket(server)
    var expected: [UInt8] = []
    for i in 0..<2_000 { expected += request("D", "\(i)") }
    try socket.send(expected)
    #expect(try socket.receive(exactly: expected.count) == expected)
  }

  @Test(arguments: kinds)
  func aResponseForAClosedConnectionIsDropped(_ kind: ReactorKind) throws {
    let server = try EchoServer(kind)
    defer { server.stop() }
    server.log.workers.suspend()
    var socket: PlainSocket? = try PlainSocket(server)
    try socket?.send(request("D", "for nobody"))
    #expect(eventually { server.counter(.receivedBytes) > 0 })
    // A reset instead of an orderly close removes the connection, although it waits for a response.
    var linger = Glibc.linger(l_onoff: 1, l_linger: 0)
    setsockopt(socket!.descriptor, SOL_SOCKET, SO_LINGER, &linger, socklen_t(MemoryLayout<Glibc.linger>.size))
    socket = nil
    #expect(eventually { server.connections() == 0 })
    let next = try PlainSocket(server)
    server.log.workers.resume()
    #expect(eventually { server.log.orphans.load(ordering: .relaxed) == 1 })
    try next.send(request("E", "mine"))
    #expect(try next.frame() == Array("Emine".utf8))
  }

  @Test(arguments: kinds)
  func aConnectionIsPausedWhileItsUnreadResponsesExceedTheBacklogLimit(_ kind: ReactorKind) throws {
    var limits = ReactorLimits.forTests
    limits.outputBacklog = 256 << 10
    let server = try EchoServer(kind, limits: limits)
    defer { server.stop() }
    let socket = try PlainSocket(server)
    let size: UInt32 = 64 << 10
    let count = 2_000
    let sender = Thread {
      for _ in 0..<count { try? socket.send(bigRequest(size)) }
    }
    sender.start()
    #expect(eventually { server.counter(.pauses) > 0 })
    usleep(100_000)
    for _ in 0..<count { #expect(try socket.frame().count == Int(size) + 1) }
    #expect(server.log.maxBacklog.load(ordering: .relaxed) <= limits.outputBacklog + Int(size) + 5)
    #expect(server.counter(.pauses) > 1)
  }

  @Test(arguments: kinds)
  func newConnectionsAreSpreadEvenlyAcrossReactorsAndEachGetsItsResponses(_ kind: ReactorKind) throws {
    var limits = ReactorLimits.forTests
    // On a slow machine a reactor would be busy enough to move connections, and this test counts them.
    limits.balancing = .never
    let server = try EchoServer(kind, reactors: 2, limits: limits)
    defer { server.stop() }
    let sockets = try (0..<500).map { _ in try PlainSocket(server) }
    for round in 0..<3 {
      for (i, socket) in sockets.enumerated() { try socket.send(request("E", "\(round) \(i)") + request("D", "\(i)")) }
      for (i, socket) in sockets.enumerated() {
        var responses = [try socket.frame(), try socket.frame()]
        responses.sort { $0[0] > $1[0] }
        #expect(responses == [Array("E\(round) \(i)".utf8), Array("D\(i)".utf8)])
      }
    }
    // Both reactors accept, and each looks at the loads before it counts its own: near even, not exactly.
    // The sockets must still be there: an optimised build closes them after their last use.
    let loads = withExtendedLifetime(sockets) { [server.group.connections(0), server.group.connections(1)] }
    #expect(loads.reduce(0, +) == 500 && abs(loads[0] - loads[1]) <= 50, "\(loads)")
  }

  @Test(arguments: kinds)
  func aClientOverTheConnectionLimitGetsAnError(_ kind: ReactorKind) throws {
    var limits = ReactorLimits.forTests
    limits.connections = 4
    let server = try EchoServer(kind, limits: limits)
    defer { server.stop() }
    let served = try (0..<4).map { _ in try PlainSocket(server) }
    for socket in served {
      try socket.send(request("E", "x"))
      _ = try socket.frame()
    }
    let rejected = try PlainSocket(server)
    try rejected.send(request("E", "x"))
    #expect(try rejected.receiveToEnd() == Array("too many connections".utf8))
    for socket in served {
      try socket.send(request("E", "y"))
      #expect(try socket.frame() == Array("Ey".utf8))
    }
    #expect(eventually { server.log.notices.contains(.connectionLimit(4)) })
  }

  @Test(arguments: kinds)
  func excessConnectionsAreClosedSilentlyOnceTheLimitOfPendingRejectionsIsReached(_ kind: ReactorKind) throws {
    var limits = ReactorLimits.forTests
    limits.connections = 2
    limits.rejections = 1
    let server = try EchoServer(kind, reactors: 2, limits: limits)
    defer { server.stop() }
    let served = try (0..<6).map { _ in try PlainSocket(server) }
    #expect(eventually { server.connections() == 6 })
    for _ in 0..<100 { #expect(try PlainSocket(server).receiveToEnd().isEmpty) }
    #expect(server.connections() == 6)
    withExtendedLifetime(served) {}
  }

  @Test(.testClock, arguments: kinds)
  func connectionsTimeOutBeforeTheirFirstByteOrMidRequestButNotBetweenRequests(_ kind: ReactorKind) throws {
    var limits = ReactorLimits.forTests
    (limits.greeting_ms, limits.stall_ms) = (hour_ms, 2 * hour_ms)
    let server = try EchoServer(kind, limits: limits)
    defer { server.stop() }
    let (silent, stuck, idle) = (try PlainSocket(server), try PlainSocket(server), try PlainSocket(server))
    try stuck.send(request("E", "hello") + [9])
    #expect(try stuck.frame() == Array("Ehello".utf8))
    try idle.send(request("E", "idle"))
    #expect(try idle.frame() == Array("Eidle".utf8))
    TestClock.advance(ms: hour_ms)
    #expect(try silent.text() == "abandoned: greetingTimeout")
    #expect(server.counter(.abandoned) == 1)
    TestClock.advance(ms: hour_ms)
    #expect(try stuck.text() == "abandoned: stalled")
    // A connection may be idle between requests.
    TestClock.advance(ms: 10 * hour_ms)
    for _ in 0..<2 {
      try idle.send(request("E", "again"))
      #expect(try idle.frame() == Array("Eagain".utf8))
    }
  }

  @Test(.testClock, arguments: kinds)
  func aClientThatNeverReadsIsDisconnected(_ kind: ReactorKind) throws {
    var limits = ReactorLimits.forTests
    (limits.stall_ms, limits.linger_ms) = (hour_ms, hour_ms)
    let server = try EchoServer(kind, limits: limits)
    defer { server.stop() }
    let socket = try PlainSocket(server)
    for _ in 0..<40 { try socket.send(bigRequest(1 << 20)) }
    #expect(eventually { server.counter(.pauses) > 0 })
    // The timer starts again while the kernel's buffers still take bytes.
    let isDisconnected = eventually {
      TestClock.advance(ms: hour_ms)
      return server.counter(.abandoned) == 1 && server.connections() == 0
    }
    #expect(isDisconnected)
    withExtendedLifetime(socket) {}
  }

  @Test(arguments: kinds)
  func aGracefulStopFinishesRequestsInFlight(_ kind: ReactorKind) throws {
    let server = try EchoServer(kind)
    let idle = try PlainSocket(server)
    try idle.send(request("E", "x"))
    _ = try idle.frame()
    let waiting = try PlainSocket(server)
    server.log.workers.suspend()
    try waiting.send(request("D", "in flight"))
    #expect(eventually { server.counter(.receivedBytes) >= UInt64(6 + 14) })
    let answering = Thread {
      usleep(300_000)
      server.log.workers.resume()
    }
    answering.start()
    let response = Mutex2<[UInt8]>([])
    let reader = DispatchGroup()
    DispatchQueue.global().async(group: reader) { response.value = (try? waiting.receiveToEnd()) ?? [] }
    let took = server.stop(within_ms: 60_000)
    reader.wait()
    #expect(response.value == request("D", "in flight"))
    #expect(took < 60, "it ran to its limit")
    #expect(try idle.receiveToEnd() == [])
    #expect(throws: SocketError.self) { try PlainSocket(server.port) }
  }

  @Test(arguments: kinds)
  func reactorShutdownClosesConnectionsWithUnansweredRequestsAtItsDeadline(_ kind: ReactorKind) throws {
    let server = try EchoServer(kind)
    let socket = try PlainSocket(server)
    try socket.send(request("H", "never answered"))
    #expect(eventually { server.counter(.receivedBytes) > 0 })
    let took = server.stop(within_ms: 300)
    #expect(took > 0.25)
    #expect(server.log.notices.contains(.cutOff(1)))
    #expect(try socket.receiveToEnd() == [])
  }

  @Test(arguments: kinds)
  func aUnixListenerReplacesAStaleSocketFile(_ kind: ReactorKind) throws {
    let path = "/tmp/needletail-reactor-\(getpid()).sock"
    for _ in 0..<2 {
      let stale = try ListenAddress.unix(path: path).listen()
      close(stale[0])
      let server = try EchoServer(kind, address: .unix(path: path))
      let socket = try PlainSocket(server)
      try socket.send(request("E", "unix") + request("D", "too"))
      #expect(try socket.receive(exactly: 17) == request("E", "unix") + request("D", "too"))
      #expect(throws: ReactorError.self) { try ListenAddress.unix(path: path).listen() }
      server.stop()
    }
    #expect(access(path, F_OK) != 0)
  }
}

/// A box that two threads use one after the other.
final class Mutex2<T>: @unchecked Sendable {
  private let lock = NSLock()
  private var stored: T
  init(_ value: T) { stored = value }
  var value: T {
    get { lock.withLock { stored } }
    set { lock.withLock { stored = newValue } }
  }
}
