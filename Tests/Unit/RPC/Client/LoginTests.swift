// Client authentication: logins, tokens shared between connections, and renewal of rejected tokens.

import FakeServer
import NeedletailClient
import NeedletailTransport
import Testing

private func makeClient(
  _ servers: [FakeServer], _ credentials: Credentials = Credentials(user: "ann", password: "secret")
) -> BlockingClient {
  var options = DispatcherOptions()
  options.dialTimeout = .seconds(10)
  options.startIndex = 0
  let identity = ClientIdentity(credentials)
  return BlockingClient(servers.map { $0.endpoint.called(by: identity) }, timeout: .seconds(20), options: options)
}

private func withServer(_ body: (FakeServer) throws -> Void) throws {
  let server = try FakeServer()
  defer { server.stop() }
  server.withUsers { $0.ask(for: ["ann": "secret"]) }
  try body(server)
}

private let put = PutRequest(key: [1], value: [2])

@Suite struct LoginTests {
  @Test func theClientLogsInOnceBeforeItsFirstCall() throws {
    try withServer { server in
      let client = makeClient([server])
      for _ in 0..<3 { _ = try client.put(put) }
      #expect(server.received.map(\.method) == [.authenticate, .credential, .put, .put, .put])
      #expect(throws: ClientError.server(.emptyUserName)) { try BlockingClient([server.endpoint]).put(put) }
    }
  }

  @Test func aClientThatConnectedWithAuthDisabledLogsInAndRetriesOnceAuthIsEnabled() throws {
    let server = try FakeServer()
    defer { server.stop() }
    let client = makeClient([server])
    _ = try client.put(put)
    // Enables authentication.
    server.withUsers { $0.ask(for: ["ann": "secret"]) }
    _ = try client.put(put)
    #expect(server.received.map(\.method) == [.authenticate, .put, .put, .authenticate, .credential, .put])
  }

  @Test(arguments: [1, 2]) func aWrongPasswordFailsWithoutWaitingForTheDialTimeout(servers count: Int) throws {
    let servers = try (0..<count).map { _ in try FakeServer() }
    defer { for server in servers { server.stop() } }
    for server in servers { server.withUsers { $0.ask(for: ["ann": "secret"]) } }
    let client = makeClient(servers, Credentials(user: "ann", password: "wrong"))
    let start = Instant.now
    for _ in 0..<2 { #expect(throws: ClientError.server(.authenticationFailed)) { try client.put(put) } }
    for response in client.callAll(.status) {
      #expect(throws: ClientError.server(.authenticationFailed)) { try response.result.get() }
    }
    #expect(Instant.now - start < .seconds(10), "a rejection does not wait for the dial timeout")
    #expect(servers.allSatisfy { $0.contents.isEmpty })
  }

  /// Every call that was rejected for the old token is retried after a single login.
  @Test func callsWithAnExpiredTokenAreRetriedAfterOneLogin() throws {
    try withServer { server in
      let client = makeClient([server])
      _ = try client.put(put)
      server.withUsers { $0.forgetTokens() }
      var done = 0
      for at in 0..<50 {
        let request = PutRequest(key: [3, UInt8(at)], value: [])
        client.dispatcher.submit(
          Operation(.put, body: request.encoded(), kind: .write, deadline: Instant.now + .seconds(20)) { result in
            if case .success = result { done += 1 }
          })
      }
      while client.dispatcher.pendingCount > 0 { client.dispatcher.step(until: .never) }
      #expect(done == 50 && server.contents.count == 51)
      #expect(server.withUsers(\.logins) == 2)
      // The client does not know the new password.
      server.withUsers { $0.change("other", of: "ann") }
      #expect(throws: ClientError.server(.authenticationFailed)) { try client.put(put) }
    }
  }

  @Test func aRejectedTokenIsRenewedAtMostOncePerCall() throws {
    try withServer { server in
      server.onRequest { $0.method == .put ? .fail(.unauthenticated, StatusError.invalidAuthToken.message) : .serve }
      #expect(throws: ClientError.server(.invalidAuthToken)) { try makeClient([server]).put(put) }
      #expect(server.received.filter { $0.method == .put }.count == 2)
      let client = makeClient([server], Credentials(token: "from elsewhere"))
      #expect(throws: ClientError.server(.invalidAuthToken)) { try client.range(RangeRequest(.all)) }
      #expect(server.withUsers(\.logins) == 2)
    }
  }

  @Test func aClientReusesItsAuthTokenForStreamedRangesAndLogsInAgainOnlyIfItIsRejected() throws {
    try withServer { server in
      let client = makeClient([server])
      _ = try client.put(put)
      var pairs = 0
      func count(_ found: [KeyValue]) -> Bool {
        pairs += found.count
        return true
      }
      try client.readRange(RangeRequest(.all), count)
      #expect(pairs == 1 && server.withUsers(\.logins) == 1)
      server.withUsers { $0.forgetTokens() }
      try client.readRange(RangeRequest(.all), count)
      #expect(pairs == 2 && server.withUsers(\.logins) == 2)
    }
  }

  @Test func aLoginIsRetriedWhileTheServerIsUnavailable() throws {
    try withServer { server in
      server.onRequest { [logins = Counter()] request in
        request.method == .authenticate && logins.next() < 3 ? .fail(.unavailable, "etcdserver: no leader") : .serve
      }
      _ = try makeClient([server]).put(put)
      #expect(server.received.filter { $0.method == .authenticate }.count == 3)
    }
  }

  /// Another service that listens on the port must not receive the password.
  @Test func theClientSendsNoCredentialsToAServerThatGreetsInAForeignProtocolSuchAsSSH() throws {
    let server = try FakeServer(greeting: Array("SSH-2.0-OpenSSH_9.2\r\n".utf8))
    defer { server.stop() }
    let client = makeClient([server])
    client.timeout = .milliseconds(300)
    #expect(throws: ClientError.self) { try client.put(put) }
    #expect(server.received.isEmpty)
  }

  @Test func aWatchRejectedForItsTokenIsRetriedAfterALogin() throws {
    try withServer { server in
      let reason = "rpc error: code = Unauthenticated desc = etcdserver: invalid auth token"
      server.onRequest { [watches = Counter()] request in
        guard request.method == .watch else { return .serve }
        var response = WatchResponse()
        response.created = true
        response.header.revision = 7
        if watches.next() == 1 {
          response.canceled = true
          response.watchID = -1
          response.cancelReason = reason
        }
        return .raw(frame(response, request.stream))
      }
      let client = makeClient([server])
      let session = WatchSession(client.dispatcher)
      var responses: [WatchResponse] = []
      let watch = session.watch(WatchRequest(.all)) {
        responses.append($0)
      } ended: {
        Issue.record("\($0)")
      }
      let deadline = Instant.now + .seconds(20)
      while responses.isEmpty, Instant.now < deadline { client.dispatcher.step(until: deadline) }
      #expect(responses.map(\.canceled) == [false] && server.withUsers(\.logins) == 2)
      session.cancel(watch)
    }
  }

  @Test func theAsyncClientLogsInWithItsCredentials() async throws {
    let server = try FakeServer()
    defer { server.stop() }
    server.withUsers { $0.ask(for: ["ann": "secret"]) }
    let client = try Client(endpoints: [server.endpoint], credentials: Credentials(user: "ann", password: "secret"))
    try await client.put("a", "b")
    let other = try Client(endpoints: [server.endpoint], credentials: Credentials(user: "bob", password: "secret"))
    await #expect(throws: ClientError.server(.authenticationFailed)) { try await other.put("a", "b") }
  }

  @Test func descriptionsOfCredentialsOmitSecrets() {
    for credentials in [Credentials(user: "ann", password: "secret"), Credentials(token: "secret")] {
      var text = "\(credentials) \(String(reflecting: credentials))"
      dump(credentials, to: &text)
      dump(ClientIdentity(credentials), to: &text)
      #expect(!text.contains("secret"), "\(text)")
    }
  }
}

/// Counts on one thread.
final class Counter: @unchecked Sendable {
  private var count = 0

  func next() -> Int {
    count += 1
    return count
  }
}

private func frame(_ message: WatchResponse, _ stream: UInt32) -> [UInt8] {
  var out = OutBuffer()
  defer { out.free() }
  let at = out.openFrame()
  message.encode(to: &out)
  out.closeFrame(at: at, rawMethod: Method.watch.rawValue, flags: FrameFlags.response, stream: stream, status: 0)
  return [UInt8](out.bytes)
}
