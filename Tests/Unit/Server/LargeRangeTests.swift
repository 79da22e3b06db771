// Ranges with chunked responses. They have the same bytes as inline responses and use bounded memory, regardless of
// other activity on the connection.
import Foundation
import NeedletailBackend
import NeedletailClient
import NeedletailFrontend
import NeedletailMVCC
import NeedletailTransport
import Testing

@Suite(.serialized) struct LargeRangeTests {
  private static let count = 3_000

  private func fill(_ server: RunningServer) throws -> BlockingClient {
    let client = BlockingClient([try Endpoint("127.0.0.1:\(server.port)")], timeout: .seconds(30))
    for first in stride(from: 0, to: LargeRangeTests.count, by: 100) {
      let puts = (first..<(first + 100)).map { i in
        TxnOperation.put(
          PutRequest(key: Array("key\(i)".utf8), value: [UInt8](repeating: UInt8(i % 251), count: i % 700)))
      }
      _ = try client.txn(TxnRequest(then: puts))
    }
    _ = try client.deleteRange(DeleteRangeRequest(.prefix(Array("key7".utf8))))
    _ = try client.put(PutRequest(key: Array("key1".utf8), value: [UInt8](repeating: 1, count: 300_000)))
    return client
  }

  private func requests(_ revision: Int64) -> [RangeRequest] {
    func request(_ keys: KeyRange, _ adjust: (inout RangeRequest) -> Void = { _ in }) -> RangeRequest {
      var request = RangeRequest(keys)
      adjust(&request)
      return request
    }
    return [
      request(.all), request(.prefix(Array("key1".utf8))), request(.from(Array("key5".utf8))),
      request(.all) { $0.limit = 1_500 }, request(.all) { $0.limit = 100_000 },
      request(.all) { $0.sortOrder = .descend },
      request(.all) {
        $0.sortOrder = .descend
        $0.limit = 1_000
      },
      request(.all) { $0.revision = revision - 12 },
      request(.all) {
        $0.revision = revision - 2
        $0.sortOrder = .descend
        $0.limit = 2_000
      },
      request(.all) { $0.keysOnly = true },
      request(.all) { $0.minModRevision = revision - 20 },
      request(.all) {
        $0.maxModRevision = revision - 20
        $0.limit = 700
      },
      request(.all) { $0.sortTarget = .mod }, request(.all) { $0.countOnly = true },
      request(.all) {
        $0.sortTarget = .value
        $0.sortOrder = .descend
      },
      request(.all) {
        $0.sortTarget = .mod
        $0.sortOrder = .descend
        $0.limit = 900
      },
      request(.prefix(Array("key1".utf8))) {
        $0.sortTarget = .create
        $0.sortOrder = .ascend
        $0.limit = 10
        $0.keysOnly = true
      },
      request(.all) {
        $0.sortTarget = .version
        $0.revision = revision - 12
        $0.maxModRevision = revision - 20
        $0.sortOrder = .descend
      },
      // Without a sort order, the limit applies before sorting.
      request(.all) {
        $0.sortTarget = .value
        $0.limit = 1_000
      },
    ]
  }

  private func body(_ socket: PlainSocket, _ request: RangeRequest) throws -> [UInt8] {
    try socket.send(frame(.range, request.encoded(), stream: 5))
    let (header, body) = try socket.frame()
    #expect(header.code == .ok && header.stream == 5 && header.isEndOfStream)
    return body
  }

  private func greeted(_ server: RunningServer) throws -> PlainSocket {
    let socket = try PlainSocket(server.port)
    try socket.send(preface)
    _ = try socket.frame()
    return socket
  }

  @Test(.tags(.long), arguments: NativeFrontendTests.kinds)
  func aRangeResponseHasTheSameBytesWhetherSentInChunksOrWhole(
    _ kind: ReactorKind
  ) throws {
    let temporary = try TemporaryDirectory()
    let filled = temporary.path + "/filled"
    let first = try RunningServer(kind, directory: filled)
    _ = try fill(first)
    first.stop()
    var responses: [[[UInt8]]] = []
    for limit in [Int.max, 1, 60_000] {
      // Each server gets a copy of one store, because every start begins a new term, which responses contain.
      let copy = temporary.path + "/\(limit)"
      try FileManager.default.copyItem(atPath: filled, toPath: copy)
      let server = try RunningServer(kind, directory: copy) { $0.inlineResponseLimit = limit }
      defer { server.stop() }
      let socket = try greeted(server)
      func header() throws -> ResponseHeader {
        try body(socket, RangeRequest(.key([1]))).withUnsafeBytes { try RangeResponse($0) }.header
      }
      // A single member serves reads before it has applied its new term's first entry. Those carry the previous term.
      try #require(eventually { (try? header().raftTerm) == 2 })
      let revision = try header().revision
      #expect(revision == Int64(LargeRangeTests.count / 100 + 3))
      responses.append(try requests(revision).map { try body(socket, $0) })
      #expect(server.hasReaders(0), "all readers are given back")
    }
    #expect(responses[0].count == 19 && responses[0][0].count > 1_200_000)
    for (at, response) in responses[0].enumerated() {
      #expect(responses[1][at] == response && responses[2][at] == response, "request \(at)")
    }
  }

  /// The merged messages equal the Range response. Each frame is a complete message, and only the last ends the stream.
  @Test(arguments: NativeFrontendTests.kinds) func theMessagesOfARangeStreamTogetherEqualTheUnaryRangeResponse(
    _ kind: ReactorKind
  )
    throws
  {
    let server = try RunningServer(kind)
    defer { server.stop() }
    _ = try fill(server)
    let socket = try greeted(server)
    let revision = try body(socket, RangeRequest(.key([1]))).withUnsafeBytes { try RangeResponse($0) }.header.revision
    for request in try requests(revision) + [RangeRequest(.range([9], end: [3])), RangeRequest(.key([1]))] {
      try socket.send(frame(.rangeStream, request.encoded(), stream: 9))
      var merged = RangeResponse()
      var (frames, isOver) = (0, false)
      while !isOver {
        let (header, body) = try socket.frame()
        #expect(header.stream == 9 && header.isResponse)
        isOver = header.isEndOfStream
        frames += 1
        guard header.code == .ok else {
          #expect(request.sortTarget != .key && header.code == .unimplemented && isOver)
          continue
        }
        #expect(body.first == 0x0a && body.count > 5)
        let piece = try body.withUnsafeBytes { try RangeResponse(UnsafeRawBufferPointer(rebasing: $0[5...])) }
        merged.kvs += piece.kvs
        if isOver {
          #expect(piece.kvs.last == merged.kvs.last)
          (merged.header, merged.more, merged.count) = (piece.header, piece.more, piece.count)
        }
      }
      guard request.sortTarget == .key else { continue }
      let whole = try self.body(socket, request).withUnsafeBytes { try RangeResponse($0) }
      #expect(merged == whole)
      if whole.kvs.count > 2_500, !request.keysOnly { #expect(frames > 4) }
    }
    #expect(server.hasReaders(0))
    for (bad, code) in [([UInt8](), StatusCode.invalidArgument), ([0x0a, 1, 7, 0x20, 0xe8, 7], .outOfRange)] {
      try socket.send(frame(.rangeStream, bad, stream: 9))
      #expect(try socket.frame().header.code == code)
    }
  }

  /// Sends deferred requests before a large range, pipelines others after it, and half-closes the connection.
  @Test(arguments: NativeFrontendTests.kinds) func requestsPipelinedAroundALargeRangeAllComplete(_ kind: ReactorKind)
    throws
  {
    let server = try RunningServer(kind) { $0.inlineResponseLimit = 10_000 }
    defer { server.stop() }
    let client = try fill(server)
    // The range exceeds the socket buffers, so the puts complete while it is being sent.
    for i in 0..<24 {
      _ = try client.put(PutRequest(key: Array("large\(i)".utf8), value: [UInt8](repeating: 2, count: 1_000_000)))
    }
    let socket = try greeted(server)
    var bytes: [UInt8] = []
    for i in 0..<40 { bytes += frame(.put, putBody("other\(i)", [1]), stream: UInt32(100 + i)) }
    bytes += frame(.range, RangeRequest(.all).encoded(), stream: 1)
    for i in 0..<40 { bytes += frame(.put, putBody("more\(i)", [1]), stream: UInt32(200 + i)) }
    bytes += frame(.range, RangeRequest(.all).encoded(), stream: 2) + frame(.range, rangeBody("key2"), stream: 3)
    try socket.send(bytes)
    socket.finishSending()
    // The client reads nothing for a while, so that all responses queue up.
    usleep(200_000)
    var streams: Set<UInt32> = []
    for _ in 0..<83 {
      let (header, body) = try socket.frame()
      #expect(header.code == .ok && streams.insert(header.stream).inserted)
      guard header.stream <= 2 else { continue }
      let response = try body.withUnsafeBytes { try RangeResponse($0) }
      #expect(response.count == Int64(response.kvs.count) && response.count > 2_000 && !response.more)
    }
    #expect(try socket.isAtEnd())
  }

  /// Events that occur while the response is being sent follow it, and never interrupt it. The stream then continues.
  @Test(arguments: NativeFrontendTests.kinds) func watchEventsWaitForALargeRangeResponseBeingSentOnTheSameConnection(
    _ kind: ReactorKind
  ) throws {
    let server = try RunningServer(kind) { $0.inlineResponseLimit = 10_000 }
    defer { server.stop() }
    let client = try fill(server)
    for i in 0..<24 {
      _ = try client.put(PutRequest(key: Array("large\(i)".utf8), value: [UInt8](repeating: 2, count: 1_000_000)))
    }
    let socket = try greeted(server)
    let create = SeenWatch(key: Array("watched".utf8), end: [], start: 0).request
    try socket.send(frame(6, create, stream: 9))
    _ = try socket.frame()
    try socket.send(frame(.range, RangeRequest(.all).encoded(), stream: 1))
    // The puts go through another reactor: their events must not come before the range has begun.
    #expect(eventually { socket.hasNews })
    // The response exceeds the socket buffers and stays unread during these puts. Their 3 MB exceed a stream's budget.
    for _ in 0..<30 {
      _ = try client.put(PutRequest(key: Array("watched".utf8), value: [UInt8](repeating: 3, count: 100_000)))
    }
    usleep(200_000)
    let (header, body) = try socket.frame()
    #expect(header.stream == 1 && header.code == .ok)
    let response = try body.withUnsafeBytes { try RangeResponse($0) }
    #expect(response.count == Int64(response.kvs.count) && response.count > 2_000)
    var revisions: [Int64] = []
    while revisions.count < 30 {
      let (header, body) = try socket.frame()
      try #require(header.stream == 9 && header.code == .ok)
      revisions += try body.withUnsafeBytes { try WatchResponse($0) }.events.map(\.kv.modRevision)
    }
    #expect(revisions == revisions.sorted() && Set(revisions).count == 30)
  }

  /// A stop lets a response in flight complete. A client that disconnects leaves no pinned reader.
  @Test(arguments: NativeFrontendTests.kinds) func aLargeRangeCompletesDuringShutdownAndReleasesItsReaderOnDisconnect(
    _ kind: ReactorKind
  ) throws {
    let server = try RunningServer(kind) { $0.inlineResponseLimit = 10_000 }
    defer { server.stop() }
    let client = try fill(server)
    // The range exceeds the socket buffers.
    for i in 0..<40 {
      _ = try client.put(PutRequest(key: Array("large\(i)".utf8), value: [UInt8](repeating: 2, count: 1_000_000)))
    }
    do {
      let lost = try greeted(server)
      try lost.send(frame(.range, RangeRequest(.all).encoded(), stream: 1))
      _ = try lost.receive(exactly: 100_000)
      #expect(server.hasReaders(1))
    }
    #expect(server.hasReaders(0))

    let socket = try greeted(server)
    try socket.send(frame(.range, RangeRequest(.all).encoded(), stream: 1))
    let start = try socket.receive(exactly: FrameHeader.byteCount)
    let length = Int(start.withUnsafeBytes { FrameHeader(loading: $0.baseAddress!) }.length)
    #expect(length > 40_000_000)
    // The long limit suits a slow machine. The stop returns as soon as its last connection closes.
    let stopping = Thread { server.stop(within_ms: 60_000) }
    stopping.start()
    usleep(100_000)
    let body = try socket.receive(exactly: length)
    #expect(try body.withUnsafeBytes { try RangeResponse($0) }.kvs.count > 2_000)
    #expect(try socket.isAtEnd())
  }

  @Test(arguments: [false, true]) func aRangeWhoseConnectionClosesMidResponseIsCountedAsCancelledInTheMetrics(
    _ isHTTP: Bool
  ) throws {
    let server = try RunningServer(.auto, reactors: 1)
    defer { server.stop() }
    let client = BlockingClient([try Endpoint("127.0.0.1:\(server.port)")], timeout: .seconds(30))
    // The range exceeds the socket buffers.
    for i in 0..<40 {
      _ = try client.put(PutRequest(key: Array("large\(i)".utf8), value: [UInt8](repeating: 2, count: 1_000_000)))
    }
    do {
      let lost = isHTTP ? try PlainSocket(server.port) : try greeted(server)
      if isHTTP {
        let json = #"{"key":"AA==","range_end":"AA=="}"#
        try lost.send("POST /v3/kv/range HTTP/1.1\r\nHost: x\r\nContent-Length: \(json.utf8.count)\r\n\r\n\(json)")
      } else {
        try lost.send(frame(.range, RangeRequest(.all).encoded(), stream: 1))
      }
      _ = try lost.receive(exactly: 100_000)
    }
    #expect(eventually { server.metrics[0].handled(.range, .cancelled) == 1 })
  }

  /// Each client that reads nothing holds one or two chunks, and other clients are still served.
  @Test(.testClock) func slowReadersOfLargeRangesUseBoundedMemory() throws {
    var timeouts = RangeTimeouts.forTests
    (timeouts.unread_ms, timeouts.check_ms) = (hour_ms / 60, hour_ms / 600)
    let server = try RunningServer(.auto, reactors: 1, ranges: timeouts)
    defer { server.stop() }
    let client = try fill(server)
    for i in 0..<60 {
      _ = try client.put(PutRequest(key: Array("large\(i)".utf8), value: [UInt8](repeating: 2, count: 1_000_000)))
    }
    func anonymous() throws -> Int {
      let status = try String(contentsOfFile: "/proc/self/status", encoding: .utf8)
      let line = try #require(status.split(separator: "\n").first { $0.hasPrefix("RssAnon") })
      return try #require(line.split(whereSeparator: { $0 == " " || $0 == "\t" }).compactMap { Int($0) }.first) << 10
    }
    let before = try anonymous()
    let slow = try (0..<30).map { _ in
      let socket = try greeted(server)
      try socket.send(frame(.range, RangeRequest(.all).encoded(), stream: 1))
      return socket
    }
    for _ in 0..<20 { _ = try client.range(RangeRequest(.key(Array("key2".utf8)))) }
    usleep(300_000)
    let grown = try anonymous() - before
    // The responses total 1.8 GB. The sockets hold a part, and the server holds two chunks per client, each with a 1 MB
    // value.
    #expect(grown < 160 << 20, "\(grown >> 20) MiB")
    // A range beyond the limit evicts a client that reads nothing.
    let more = try (0..<35).map { _ in
      let socket = try greeted(server)
      try socket.send(frame(.range, RangeRequest(.all).encoded(), stream: 1))
      return socket
    }
    let hasEvicted = try eventually {
      try server.advanceClock(ms: timeouts.check_ms)
      return server.metrics[0].handled(.range, .resourceExhausted) > 0
    }
    let header = try #require(more.last).frame().header
    #expect(hasEvicted && header.code == .ok && header.length > 60_000_000)
    #expect(server.metrics[0].handled(.range, .resourceExhausted) == 1)
    withExtendedLifetime((slow, more)) {}
  }
}
