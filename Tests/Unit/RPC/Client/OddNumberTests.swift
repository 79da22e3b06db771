// A server sends extreme values in numeric fields. The client library must not trap.

import FakeServer
import NeedletailClient
import NeedletailTransport
import Testing

private let edges: [Int64] = [.min, -1, 0, .max]

private func frame(_ request: FakeServer.Request, _ message: some ProtoEncodable, isLast: Bool = true) -> [UInt8] {
  frame(request, message.encoded(), isLast: isLast)
}

private func frame(_ request: FakeServer.Request, _ body: [UInt8], isLast: Bool = true) -> [UInt8] {
  var out = OutBuffer()
  defer { out.free() }
  let at = out.openFrame()
  body.withUnsafeBytes { out.append($0) }
  let flags = isLast ? FrameFlags.response | FrameFlags.endOfStream : FrameFlags.response
  out.closeFrame(
    at: at, rawMethod: request.method?.rawValue ?? 0, flags: flags, stream: request.stream, status: 0)
  return [UInt8](out.bytes)
}

private func pair(_ key: String, revision: Int64) -> KeyValue {
  KeyValue(key: Array(key.utf8), createRevision: revision, modRevision: revision)
}

@Suite struct OddNumberTests {
  @Test(arguments: edges) func aClientWatchDeliversResponsesWithNonPositiveAndInt64MaxRevisionsUnchanged(
    _ revision: Int64
  ) async throws {
    let server = try FakeServer()
    defer { server.stop() }
    server.onRequest { request in
      guard request.method == .watch else { return .serve }
      var created = WatchResponse()
      created.header.revision = revision
      created.created = true
      var events = WatchResponse()
      events.header.revision = .max
      var event = WatchEvent()
      event.kv = pair("a", revision: .max)
      events.events = [event]
      var progress = WatchResponse()
      progress.header.revision = .max
      return .raw([created, events, progress].flatMap { frame(request, $0, isLast: false) })
    }
    let client = try Client(endpoints: [server.endpoint])
    var seen: [WatchResponse] = []
    for try await response in client.watch(WatchRequest(.key(Array("a".utf8)))) {
      seen.append(response)
      if seen.count == 3 { break }
    }
    #expect(seen.map(\.created) == [true, false, false] && seen.map(\.events.count) == [0, 1, 0])
    #expect(seen.map(\.header.revision) == [revision, .max, .max])
  }

  /// Acquires and releases a lock, whatever revision the server reports.
  @Test(arguments: edges) func theClientLocksAndUnlocksEvenIfTheServerReportsANonPositiveOrInt64MaxRevision(
    _ revision: Int64
  ) async throws {
    let server = try FakeServer()
    defer { server.stop() }
    server.onRequest { request in
      var header = ResponseHeader()
      header.revision = revision
      var lease = LeaseResponse()
      (lease.header, lease.id, lease.ttl) = (header, 7, .max)
      var range = RangeResponse()
      range.header = header
      switch request.method {
      case .leaseGrant, .leaseRevoke: return .raw(frame(request, lease))
      case .leaseKeepAlive: return .raw(frame(request, lease, isLast: false))
      // A TxnResponse that succeeded.
      case .txn: return .raw(frame(request, HeaderResponse(header).encoded() + [2 << 3, 1]))
      case .range:
        if request.key == Array("name/7".utf8) { range.kvs = [pair("name/7", revision: revision)] }
        return .raw(frame(request, range))
      default: return .serve
      }
    }
    let client = try Client(endpoints: [server.endpoint])
    let session = try await Session(client)
    let lock = try await Lock.acquire("name", session)
    #expect(lock.revision == revision && lock.key == Array("name/7".utf8))
    try await lock.release()
    try await session.close()
  }

  @Test func aClientTransactionCompletesEvenIfTheServerReportsRevisionInt64Max() async throws {
    let server = try FakeServer()
    defer { server.stop() }
    server.onRequest { request in
      var range = RangeResponse()
      range.header.revision = .max
      if request.method == .range { return .raw(frame(request, range)) }
      return request.method == .txn ? .raw(frame(request, [2 << 3, 1])) : .serve
    }
    let client = try Client(endpoints: [server.endpoint])
    let found = try await client.transaction { transaction in
      transaction.put([2], [2])
      return try await transaction.get([1])
    }
    #expect(found == nil)
  }

  @Test func theClientRejectsASnapshotDownloadChunkWhoseOffsetIsNotTheRequestedOne() throws {
    let server = try FakeServer()
    defer { server.stop() }
    server.onRequest { request in
      guard request.method == .snapshot else { return .serve }
      return [1, 2].withUnsafeBytes { (blob: UnsafeRawBufferPointer) in
        var answer = SnapshotResponseView()
        answer.snapshotID = 1
        (answer.offset, answer.fileBytes, answer.entries) = (.max, .max, .max)
        answer.blob = blob
        return .raw(frame(request, answer))
      }
    }
    let client = BlockingClient([server.endpoint])
    #expect(throws: ClientError.protocolViolation("a snapshot response does not match the requested range")) {
      try client.readSnapshot { _ in true }
    }
  }

  /// An oversized request does not affect other calls.
  @Test func anOversizedRequestFailsWithoutClosingTheConnection() async throws {
    let server = try FakeServer()
    defer { server.stop() }
    let client = try Client(endpoints: [server.endpoint])
    try await client.put("a", "1")
    let large = [UInt8](repeating: 0, count: FrameLimits.requestBodyBytes)
    await #expect(throws: ClientError.server(.requestTooLarge)) {
      try await client.put(PutRequest(key: [1], value: large))
    }
    await #expect(throws: ClientError.server(.requestTooLarge)) {
      for try await _ in client.watch(WatchRequest(.key(large))) {}
    }
    #expect(try await client.get("a")?.value == Array("1".utf8))
    #expect(server.connectionCount == 1)
  }
}
