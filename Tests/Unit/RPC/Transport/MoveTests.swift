import Foundation
import Testing

@testable import NeedletailTransport

/// Connections that move between reactors, and the decisions that are taken per reactor.
@Suite(.serialized)
struct MoveTests {
  /// Small, large and deferred responses. The requests are split at any byte, so that buffered input moves too.
  @Test(arguments: ReactorTests.kinds) func movingConnectionsBetweenReactorsLosesNoBytes(_ kind: ReactorKind) throws {
    var limits = ReactorLimits.forTests
    limits.balancing = .always
    let server = try EchoServer(kind, reactors: 2, limits: limits)
    defer { server.stop() }
    let sockets = try (0..<3).map { _ in try PlainSocket(server) }
    var rests = sockets.map { _ in [UInt8]() }
    for round in 0..<300 {
      let (i, size) = (round % 3, [0, 100, 20_000, 300_000][round % 4])
      let payload = [UInt8](count: size) { $0 &* 31 &+ round }
      let whole = request(round % 7 == 0 ? "D" : "E", payload)
      let next = request("E", "cut")
      let cut = round % next.count
      try sockets[i].send(rests[i] + whole + next[..<cut])
      if !rests[i].isEmpty { #expect(try sockets[i].frame() == Array(next[4...])) }
      #expect(try sockets[i].frame() == Array(whole[4...]), "round \(round)")
      rests[i] = Array(next[cut...])
    }
    #expect(server.counter(.moved) > 10)
    // An optimised build would close the sockets after their last use.
    withExtendedLifetime(sockets) { #expect(server.counter(.closed) == 0) }
  }

  /// A fully busy reactor counts as four connections, so it still gets its part of a burst. The acceptor wins a tie.
  @Test func newConnectionsAvoidABusyReactor() throws {
    let group = try ReactorGroup(count: 2)
    defer { group.free() }
    group.publish(load: 1_000, of: 0)
    let chosen: [Int?] = (0..<8).map { _ in group.assign(acceptor: 0, capacity: 100) }
    let expected: [Int?] = [1, 1, 1, 1, 0, 1, 0, 1]
    #expect(chosen == expected)
  }

  @Test func aBusyEventLoopGetsNewConnectionsOnlyOnceTheIdleOneIsAtItsConnectionLimit() throws {
    let group = try ReactorGroup(count: 2)
    defer { group.free() }
    group.publish(load: 1_000, of: 0)
    let chosen: [Int?] = (0..<5).map { _ in group.assign(acceptor: 0, capacity: 2) }
    let expected: [Int?] = [1, 1, 0, 0, nil]
    #expect(chosen == expected)
    #expect(group.connections(0) == 2 && group.connections(1) == 2)
  }

  @Test func connectionsMigrateBetweenEventLoopsOnlyAfterTwoConsecutiveSamplesOfUnevenLoad() {
    var balancer = Balancer()
    let gaps = [(900, 0), (100, 0), (900, 0), (900, 100), (900, 0), (900, 800), (250, 0), (250, 0)].map {
      balancer.gap(own: $0, least: $1)
    }
    #expect(gaps == [nil, nil, nil, 800, nil, nil, nil, nil])
  }

  @Test(arguments: [
    ([800], [], 800), ([400, 400], [400], 0), ([200, 200, 200, 200], [200, 200], 0), ([0, 700, 100], [100], 600),
  ])
  func theBalancerMovesAConnectionOnlyIfThatNarrowsTheLoadGapBetweenReactors(loads: [Int], moved: [Int], remaining: Int)
  {
    var gap = 800
    #expect(loads.filter { Balancer.takes($0, from: &gap) } == moved)
    #expect(gap == remaining)
  }

  @Test func busyPollingIsUsedOnlyWhileIdlePeriodsAreShort() {
    var poll = BusyPoll(limit_ns: 50_000)
    #expect(!poll.pays)
    for _ in 0..<20 { poll.record(idle_ns: 20_000) }
    poll.record(idle_ns: 500_000_000)
    #expect(poll.pays, "one pause")
    for _ in 0..<8 { poll.record(idle_ns: 200_000) }
    #expect(!poll.pays)
    var waits: [Int32] = []
    _ = poll.wait(sleep_ms: 500) {
      waits.append($0)
      return false
    }
    #expect(waits == [500], "an idle reactor sleeps at once")
  }

  @Test func theBufferPoolKeepsReturnedBuffersUpToItsByteLimitAndLendsThemAgain() {
    var pool = BufferPool()
    defer { pool.free() }
    var starts: [UnsafeMutableRawPointer?] = []
    for _ in 0..<6 {
      var buffer = OutBuffer.fallible
      starts.append(buffer.reserve(BufferPool.bytesMax / 2))
      pool.takeBack(&buffer)
      #expect(buffer.capacity == 0)
    }
    #expect(pool.bytes == BufferPool.bytesMax)
    var borrowed = OutBuffer.fallible
    pool.lend(to: &borrowed)
    #expect(borrowed.start == starts[1])
    pool.takeBack(&borrowed)
    pool.trim()
    #expect(pool.bytes > 0)
    pool.trim()
    #expect(pool.bytes == 0)
  }
}
