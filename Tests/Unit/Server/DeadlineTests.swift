// The deadline in a request's header. A late call gets an error, but its request may still take effect.
import Foundation
import Glibc
import NeedletailClient
import NeedletailTransport
import NeedletailFrontend
import NeedletailWAL
import Testing

@Suite struct DeadlineTests {
  private let late = "context deadline exceeded"

  private func request(_ method: NeedletailTransport.Method, _ body: Bytes, stream: UInt32, deadline_ms: UInt32)
    -> Bytes
  {
    var head = Bytes(repeating: 0, count: FrameHeader.byteCount)
    head.withUnsafeMutableBytes { memory in
      FrameHeader(
        length: UInt32(body.count), rawMethod: method.rawValue, flags: FrameFlags.endOfStream, stream: stream,
        status: deadline_ms
      ).store(to: memory.baseAddress!)
    }
    return head + body
  }

  private func connect(_ server: RunningServer) throws -> PlainSocket {
    let socket = try PlainSocket(server.port)
    try socket.send(preface)
    _ = try socket.frame()
    return socket
  }

  @Test(arguments: reactorKinds)
  func putsTimeOutOnAStalledWALAndAreAppliedLater(kind: ReactorKind) throws {
    let fault = FaultSwitch()
    let server = try RunningServer(kind) { options in
      let (path, log) = (options.dataDirectory + "/member/wal", options.log)
      options.makeLogDevice = { () throws(WALError) in
        FaultyDevice(try FileLogDevice(directory: path, options: log), fault)
      }
    }
    let socket = try connect(server)
    try socket.send(request(.put, putBody("a", [1]), stream: 1, deadline_ms: 60_000))
    #expect(try socket.frame().header.code == .ok)
    fault.set(.stuck)
    let begun = Date()
    try socket.send(
      request(.put, putBody("b", [1]), stream: 2, deadline_ms: 300)
        + request(.put, putBody("c", [1]), stream: 3, deadline_ms: 100)
        + request(.put, putBody("d", [1]), stream: 4, deadline_ms: 0)
        + request(.put, putBody("e", [1]), stream: 5, deadline_ms: 60_000))
    // A reactor that is scheduled late finds both deadlines expired, and may respond in either order.
    var earliest: [UInt32: Double] = [3: 0.1, 2: 0.3]
    for _ in 0..<2 {
      let (header, body) = try socket.frame()
      let least = try #require(earliest[header.stream])
      earliest[header.stream] = nil
      #expect(header.code == .deadlineExceeded && String(decoding: body, as: UTF8.self) == late)
      #expect(Date().timeIntervalSince(begun) >= least)
      #expect(setting("NEEDLETAIL_TIMED") == nil || Date().timeIntervalSince(begun) < least + 0.15)
    }
    // Reads continue, and a stream ID may be reused immediately.
    try socket.send(request(.range, rangeBody("a"), stream: 2, deadline_ms: 60_000))
    #expect(try socket.frame().header.code == .ok)
    fault.set(.working)
    // Each call that still waits gets one response. The responses of expired calls are dropped, but their writes are
    // applied.
    var streams: Set<UInt32> = []
    for _ in 0..<2 {
      let (header, _) = try socket.frame()
      #expect(header.code == .ok)
      streams.insert(header.stream)
    }
    #expect(streams == [4, 5])
    for key in ["b", "c", "d", "e"] {
      try socket.send(request(.range, rangeBody(key), stream: 9, deadline_ms: 0))
      let (header, body) = try socket.frame()
      #expect(header.stream == 9)
      #expect(try body.withUnsafeBytes { try RangeResponse($0) }.kvs.count == 1)
    }
    server.stop()
  }

  /// A caller that cannot get the lock before its deadline receives an error and leaves the queue.
  @Test(.testClock) func aLockRequestThatTimesOutFailsWithDeadlineExceededAndItsWaiterKeyIsDeleted() throws {
    let server = try RunningServer(.auto)
    let socket = try connect(server)
    func grant(_ id: Int64) throws {
      try socket.send(
        request(.leaseGrant, LeaseGrantRequest(ttl: 86_400, id: id).encoded(), stream: 1, deadline_ms: 0))
      #expect(try socket.frame().header.code == .ok)
    }
    func lock(_ id: Int64) -> Bytes { LockRequest(name: Bytes("n".utf8), lease: id).encoded() }
    try grant(1)
    try grant(2)
    try socket.send(request(.lock, lock(1), stream: 2, deadline_ms: 60_000))
    #expect(try socket.frame().header.code == .ok)
    func keys() throws -> Int64 {
      try socket.send(request(.range, RangeRequest(.prefix(Bytes("n/".utf8))).encoded(), stream: 4, deadline_ms: 0))
      return try socket.frame().body.withUnsafeBytes { try RangeResponse($0) }.count
    }
    try socket.send(request(.lock, lock(2), stream: 3, deadline_ms: UInt32(hour_ms)))
    #expect(try eventually { try keys() == 2 })
    TestClock.advance(ms: hour_ms)
    let (header, body) = try socket.frame()
    #expect(header.stream == 3 && header.code == .deadlineExceeded)
    #expect(String(decoding: body, as: UTF8.self) == late)
    #expect(try eventually { try keys() == 1 })
    server.stop()
  }

  /// Clients may choose deadlines so that one expires at every moment. A full scan must not follow each expiry.
  @Test func expiringManyCloselySpacedRequestDeadlinesTakesOnlyAFewScans() {
    var deadlines = CallDeadlines()
    let count = 100_000
    for i in 0..<count {
      let reply = ReplyAddress(reactor: 0, method: 2, slot: 0, generation: 0, stream: UInt32(i), startedAt_ns: 0)
      _ = deadlines.begin(reply, at_ns: UInt64(i + 1) * 1_000)
    }
    var (now, looks, expired) = (UInt64(0), 0, 0)
    while expired < count {
      now += 1_000
      guard now >= deadlines.lookBy_ns else { continue }
      looks += 1
      expired += deadlines.takeExpired(now_ns: now).count
    }
    #expect(looks <= 25 && now <= 110_000_000, "\(looks) looks, the last at \(now) ns")
  }

  @Test(.tags(.long), arguments: seeds(3))
  func theCallDeadlineTrackerReportsEachOverdueCallExactlyOnceAndNeverAFinishedOne(
    seed: UInt64
  ) {
    var generator = SeededGenerator(seed)
    var deadlines = CallDeadlines()
    func address(_ stream: UInt32) -> ReplyAddress {
      ReplyAddress(reactor: 0, method: 2, slot: 0, generation: 0, stream: stream, startedAt_ns: 0)
    }
    /// Maps a ticket to its stream and deadline. The deadline is 0 once the expiry was reported.
    var out: [UInt32: (stream: UInt32, at: UInt64)] = [:]
    var now: UInt64 = 1
    for stream in 1...UInt32(20_000) {
      if Int.random(in: 0..<3, using: &generator) > 0 {
        let at = now + UInt64.random(in: 1...500, using: &generator)
        let ticket = deadlines.begin(address(stream), at_ns: at)
        #expect(ticket != 0 && out[ticket] == nil)
        out[ticket] = (stream, at)
      }
      for (ticket, call) in out where Int.random(in: 0..<100, using: &generator) == 0 {
        #expect(deadlines.end(ticket) == (call.at != 0))
        out[ticket] = nil
      }
      now += UInt64.random(in: 0...4, using: &generator)
      let expired = Set(deadlines.takeExpired(now_ns: now).map(\.stream))
      #expect(expired == Set(out.values.filter { $0.at != 0 && $0.at <= now }.map(\.stream)))
      for (ticket, call) in out where expired.contains(call.stream) { out[ticket] = (call.stream, 0) }
      if let earliest = out.values.map(\.at).filter({ $0 != 0 }).min() { #expect(deadlines.next_ns <= earliest) }
      #expect(deadlines.count == out.count)
    }
  }
}
