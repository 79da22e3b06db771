// The async client: concurrent calls, cancellation and closing.

import FakeServer
import NeedletailClient
import TestSupport
import Testing

@Suite struct ClientTests {
  @Test func theClientsStringKeyGetReturnsWhatWasPutAndDeleteReportsWhetherTheKeyExisted() async throws {
    let server = try FakeServer()
    defer { server.stop() }
    let client = try Client(endpoints: [server.endpoint])
    let revision = try await client.put("greeting", "hello")
    #expect(revision == 2)
    #expect(try await client.get("greeting")?.value == Array("hello".utf8))
    #expect(try await client.get("other") == nil)
    #expect(try await client.delete("greeting"))
    #expect(try await client.delete("greeting") == false)
    #expect(try await client.status().version == "0.1.0")
    await #expect(throws: ClientError.unreachable("there is no endpoint number 1")) {
      try await client.status(endpoint: 1)
    }
  }

  @Test func putsFromManyConcurrentTasksAllSucceed() async throws {
    let servers = try (0..<2).map { _ in try FakeServer() }
    defer { for server in servers { server.stop() } }
    let client = try Client(endpoints: servers.map(\.endpoint))
    try await withThrowingTaskGroup(of: Void.self) { group in
      for at in 0..<500 { group.addTask { try await client.put("key\(at)", "value") } }
      try await group.waitForAll()
    }
    #expect(servers.reduce(0) { $0 + $1.contents.count } == 500)
  }

  @Test func cancellingATaskCancelsItsCall() async throws {
    let server = try FakeServer()
    defer { server.stop() }
    server.onRequest { _ in .ignore }
    let client = try Client(endpoints: [server.endpoint], timeout: .seconds(60))
    let task = Task { () -> ClientError? in
      await failure { () async throws(ClientError) in _ = try await client.get("a") }
    }
    while server.received.isEmpty { try await Task.sleep(for: .milliseconds(1)) }
    task.cancel()
    #expect(await task.value == .cancelled)
    // This task is cancelled before its call begins.
    let second = Task { () -> ClientError? in
      while !Task.isCancelled { await Task.yield() }
      return await failure { () async throws(ClientError) in _ = try await client.get("a") }
    }
    second.cancel()
    #expect(await second.value == .cancelled)
  }

  /// The client's thread sleeps without a deadline, and has to learn of the one that the call brings.
  @Test(.testClock, .timeLimit(.minutes(1)))
  func anUnansweredCallTimesOutEvenIfItsConnectionWasIdleWithNoTimerPending() async throws {
    let server = try FakeServer()
    defer { server.stop() }
    let client = try await idleClient(of: server, timeout: .seconds(3_600))
    // Until the first call's deadline has passed, the thread would wake for that one.
    TestClock.advance(ms: hour_ms)
    try await Task.sleep(for: .milliseconds(50))
    server.onRequest { _ in
      TestClock.advance(ms: hour_ms)
      return .ignore
    }
    await #expect(throws: ClientError.deadlineExceeded("")) { try await client.get("a") }
    #expect(server.connectionCount == 1)
  }

  @Test(.timeLimit(.minutes(1))) func cancellingTheOnlyCallOnAConnectionEndsTheCallAndLeavesTheConnectionUsable()
    async throws
  {
    let server = try FakeServer()
    defer { server.stop() }
    let client = try await idleClient(of: server, timeout: .seconds(30))
    server.onRequest { _ in .ignore }
    let before = server.received.count
    let task = Task { () -> ClientError? in
      await failure { () async throws(ClientError) in _ = try await client.get("a") }
    }
    while server.received.count == before { try await Task.sleep(for: .milliseconds(1)) }
    task.cancel()
    #expect(await task.value == .cancelled)
    server.onRequest { _ in .serve }
    #expect(try await client.get("a")?.value == Array("1".utf8))
    #expect(server.connectionCount == 1)
  }

  /// Without the pause, the call may be written to the closed socket before the client's thread has seen it close.
  @Test(arguments: [false, true]) func aCallReconnectsAfterTheIdleConnectionWasClosed(pauses: Bool) async throws {
    let server = try FakeServer()
    defer { server.stop() }
    let client = try await idleClient(of: server, timeout: .seconds(30))
    server.dropConnections()
    if pauses { try await Task.sleep(for: .milliseconds(50)) }
    #expect(try await client.get("a")?.value == Array("1".utf8))
    #expect(server.connectionCount == 2)
  }

  @Test func closingTheClientFailsPendingAndLaterReads() async throws {
    let server = try FakeServer()
    defer { server.stop() }
    server.onRequest { _ in .ignore }
    let client = try Client(endpoints: [server.endpoint], timeout: .seconds(60))
    let task = Task { () -> ClientError? in
      await failure { () async throws(ClientError) in _ = try await client.get("a") }
    }
    while server.received.isEmpty { try await Task.sleep(for: .milliseconds(1)) }
    client.close()
    #expect(await task.value == .closed)
    await #expect(throws: ClientError.closed) { try await client.get("a") }
  }

  @Test func closingTheClientFailsAnInFlightWriteWithOutcomeUnknown() async throws {
    let server = try FakeServer()
    defer { server.stop() }
    server.onRequest { _ in .ignore }
    let client = try Client(endpoints: [server.endpoint], timeout: .seconds(60))
    let task = Task { () -> ClientError? in
      await failure { () async throws(ClientError) in _ = try await client.put("a", "1") }
    }
    while server.received.isEmpty { try await Task.sleep(for: .milliseconds(1)) }
    client.close()
    #expect(await task.value == .outcomeUnknown("client is closed"))
    await #expect(throws: ClientError.closed) { try await client.put("a", "2") }
  }

  @Test func aClientWithoutEndpointsIsRejected() {
    #expect(throws: ClientError.unreachable("no endpoints are given")) { try Client(endpoints: []) }
  }
}

/// A client that has set "a" to "1" and whose thread has had time to fall asleep, so that the next call writes its own request.
private func idleClient(of server: FakeServer, timeout: Duration) async throws -> Client {
  let client = try Client(endpoints: [server.endpoint], timeout: timeout)
  try await client.put("a", "1")
  try await Task.sleep(for: .milliseconds(50))
  return client
}

/// The error that `body` throws.
private func failure(_ body: () async throws(ClientError) -> Void) async -> ClientError? {
  do {
    try await body()
    return nil
  } catch { return error }
}
