import Foundation
import Glibc
import NeedletailSystem
import NeedletailTLS
import Synchronization
import TestSupport
import Testing

@testable import NeedletailTransport

private func file(_ name: String) throws -> TLSFile { TLSFile(flag: "--\(name)", path: try Certificates.path(name)) }

/// An echo server with TLS, which records why it rejects clients.
private final class SecureServer: @unchecked Sendable {
  let echo: EchoServer
  let endpoint: TLSEndpoint
  let pool: HandshakePool
  private let said: Said

  final class Said: @unchecked Sendable {
    private let lock = NSLock()
    private var all: [String] = []
    var list: [String] { lock.withLock { all } }
    func add(_ text: String) { lock.withLock { all.append(text) } }
  }

  init(
    _ kind: ReactorKind, reactors: Int = 1, limits: ReactorLimits = .forTests, allowsPlaintext: Bool = false,
    handshakes: HandshakePool.Limits = HandshakePool.Limits(threads: 2),
    _ adjust: (inout TLSOptions) throws -> Void = { _ in }
  ) throws {
    var options = TLSOptions(.server)
    options.certificate = try file("server.pem")
    options.key = try file("server.key")
    try adjust(&options)
    endpoint = TLSEndpoint("client", options)
    try endpoint.load()
    pool = HandshakePool(handshakes)
    try pool.start()
    let said = Said()
    self.said = said
    let listeners = SecureListeners(pool) { _, _, failure in said.add(failure.description) }
    let security = ListenerSecurity(endpoint, protocols: ApplicationProtocol.allCases, allowsPlaintext: allowsPlaintext)
    echo = try EchoServer(kind, reactors: reactors, limits: limits, security: (listeners, security))
  }

  var rejections: [String] { said.list }

  func stop() {
    echo.stop()
    pool.stop()
  }
}

/// A blocking client. `PlainSocket` has the time limits.
private final class SecureSocket {
  let socket: PlainSocket
  let stream: TLSStream
  private var text: [UInt8] = []
  private(set) var isAtEnd = false

  init(
    _ server: SecureServer, certificate: String? = nil, _ adjust: (inout TLSOptions) -> Void = { _ in }
  ) throws {
    var options = TLSOptions(.client)
    options.trusted = try file("ca.pem")
    if let certificate {
      options.certificate = try file("\(certificate).pem")
      options.key = try file("\(certificate).key")
    }
    adjust(&options)
    socket = try PlainSocket(server.echo)
    stream = try #require(TLSStream(try TLSPolicy(options), protocols: [], serverName: "localhost"))
    var state = TLSStream.Handshake.unfinished
    var incoming: [UInt8] = []
    while case .unfinished = state {
      var answer = OutBuffer()
      defer { answer.free() }
      let (taken, next) = incoming.withUnsafeBytes { stream.performHandshake($0, response: &answer) }
      incoming.removeFirst(taken)
      state = next
      if !answer.isEmpty { try socket.send(Array(answer.bytes)) }
      if case .unfinished = next {
        incoming = try socket.receive()
        if incoming.isEmpty { throw SocketError(what: "end within the handshake", code: 0) }
      }
    }
    if case .failed(let failure) = state { throw failure }
    try take(incoming)
  }

  func send(_ bytes: [UInt8]) throws { try socket.send(sealed(bytes)) }

  func sealed(_ bytes: [UInt8]) -> [UInt8] {
    var wire = OutBuffer()
    defer { wire.free() }
    _ = bytes.withUnsafeBytes { stream.write($0, into: &wire) }
    return Array(wire.bytes)
  }

  func finishSending() throws {
    var wire = OutBuffer()
    defer { wire.free() }
    stream.close(into: &wire)
    try socket.send(Array(wire.bytes))
  }

  private func take(_ bytes: [UInt8]) throws {
    var room = [UInt8](repeating: 0, count: bytes.count + TLSStream.recordBytes)
    var answer = OutBuffer()
    defer { answer.free() }
    let reading = bytes.withUnsafeBytes { bytes in
      room.withUnsafeMutableBytes { stream.read(bytes, into: $0, response: &answer) }
    }
    text += room[..<reading.count]
    if reading.isEnd { isAtEnd = true }
    if let failure = reading.failure { throw failure }
  }

  func receive(exactly count: Int) throws -> [UInt8] {
    while text.count < count {
      let more = try socket.receive()
      if more.isEmpty { throw SocketError(what: "end after \(text.count) bytes", code: 0) }
      try take(more)
    }
    defer { text.removeFirst(count) }
    return Array(text[..<count])
  }

  /// Receives until the server sends close_notify.
  func receiveToEnd() throws -> [UInt8] {
    while !isAtEnd {
      let more = try socket.receive()
      if more.isEmpty { throw SocketError(what: "cut off", code: 0) }
      try take(more)
    }
    return text
  }
}

@Suite(.serialized)
struct SecureReactorTests {
  static let kinds = reactorKinds

  @Test(arguments: kinds)
  func pipelinedTLSRequestsAreAllAnsweredWhenTheCiphertextArrivesInFragments(_ kind: ReactorKind) throws {
    let server = try SecureServer(kind)
    defer { server.stop() }
    let stream = request("E", "first") + request("D", "later") + request("E", "")
    for step in [1, 3, 50, 10_000] {
      let socket = try SecureSocket(server)
      let bytes = socket.sealed(stream)
      for at in stride(from: 0, to: bytes.count, by: step) {
        try socket.socket.send(Array(bytes[at..<min(at + step, bytes.count)]))
      }
      #expect(try socket.receive(exactly: stream.count).sorted() == stream.sorted())
    }
    // Records of one byte.
    let socket = try SecureSocket(server)
    for byte in request("E", "small") { try socket.send([byte]) }
    #expect(try socket.receive(exactly: 10) == request("E", "small"))
    #expect(server.rejections.isEmpty)
  }

  @Test(arguments: kinds, seeds(2))
  func splitTLSRecordsOfManyConcurrentConnectionsAreDecryptedIntact(_ kind: ReactorKind, seed: UInt64) throws {
    var generator = SeededGenerator(seed)
    let server = try SecureServer(kind)
    defer { server.stop() }
    let sockets = try (0..<40).map { _ in try SecureSocket(server) }
    for round in 0..<20 {
      let requests = sockets.map { _ in
        let count = Int.random(in: 0..<10, using: &generator) == 0 ? 5_000 : Int.random(in: 0..<900, using: &generator)
        return request("E", (0..<count).map { _ in UInt8.random(in: 0...255, using: &generator) })
      }
      let records = zip(sockets, requests).map { $0.sealed($1) }
      let cuts = records.map { Int.random(in: 1...$0.count, using: &generator) }
      for i in sockets.indices { try sockets[i].socket.send(Array(records[i][..<cuts[i]])) }
      for i in sockets.indices where cuts[i] < records[i].count {
        try sockets[i].socket.send(Array(records[i][cuts[i]...]))
      }
      if round == 19 { for socket in sockets { try socket.finishSending() } }
      for (socket, request) in zip(sockets, requests) { #expect(try socket.receive(exactly: request.count) == request) }
    }
    for socket in sockets { #expect(try socket.receiveToEnd().isEmpty) }
    #expect(server.rejections.isEmpty)
  }

  @Test(arguments: kinds)
  func largeTLSMessagesArriveIntact(_ kind: ReactorKind) throws {
    let server = try SecureServer(kind, reactors: 2)
    defer { server.stop() }
    let sockets = try (0..<10).map { _ in try SecureSocket(server) }
    let payload = [UInt8](count: (1 << 20) - 1) { $0 &* 2_654_435_761 >> 13 }
    let message = request("E", payload)
    for socket in sockets {
      // The server responds while more data arrives.
      let bytes = socket.sealed(message + message)
      let sender = Thread { [plain = socket.socket] in try? plain.send(bytes) }
      sender.start()
      #expect(try socket.receive(exactly: message.count) == message)
      #expect(try socket.receive(exactly: message.count) == message)
    }
    withExtendedLifetime(sockets) { #expect(server.echo.connections() == 10) }
  }

  @Test(arguments: kinds)
  func requestsSentRightAfterTheHandshakeAreServed(_ kind: ReactorKind) throws {
    let server = try SecureServer(kind)
    defer { server.stop() }
    for _ in 0..<20 {
      let socket = try SecureSocket(server)
      let message = request("E", [UInt8](repeating: 7, count: 200_000))
      let bytes = socket.sealed(message + message + message)
      let sender = Thread { [plain = socket.socket] in try? plain.send(bytes) }
      sender.start()
      #expect(try socket.receive(exactly: message.count * 3) == message + message + message)
    }
  }

  @Test(.testClock, arguments: kinds)
  func theServerSendsCloseNotifyAfterItsLastResponse(_ kind: ReactorKind) throws {
    var limits = ReactorLimits.forTests
    limits.linger_ms = hour_ms
    let server = try SecureServer(kind, limits: limits)
    defer { server.stop() }
    let socket = try SecureSocket(server)
    try socket.send(request("E", "now") + request("D", "later"))
    try socket.finishSending()
    #expect(try socket.receiveToEnd() == request("E", "now") + request("D", "later"))
    let malformed = try SecureSocket(server)
    try malformed.send(request("E", "ok") + [UInt8](repeating: 0xff, count: 100_000))
    #expect(try malformed.receiveToEnd() == request("E", "ok") + Array("bad frame".utf8))
    let cut = try SecureSocket(server)
    try cut.send(request("E", "whole") + Array(request("E", "cut off").dropLast()))
    try cut.finishSending()
    #expect(try cut.receiveToEnd() == request("E", "whole") + Array("abandoned: truncated".utf8))
    // The client of the malformed request never closes its socket.
    TestClock.advance(ms: hour_ms)
    #expect(eventually { server.echo.connections() == 0 })
    withExtendedLifetime(malformed) {}
  }

  @Test(arguments: kinds)
  func theReactorPausesATLSConnectionWithAFullOutputBacklogAndLosesNoResponse(_ kind: ReactorKind) throws {
    var limits = ReactorLimits.forTests
    limits.outputBacklog = 256 << 10
    let server = try SecureServer(kind, limits: limits)
    defer { server.stop() }
    let socket = try SecureSocket(server)
    let count = 500
    let bytes = socket.sealed((0..<count).flatMap { _ in bigRequest(64 << 10) })
    let sender = Thread { [plain = socket.socket] in try? plain.send(bytes) }
    sender.start()
    #expect(eventually { server.echo.counter(.pauses) > 0 })
    for _ in 0..<count { #expect(try socket.receive(exactly: (64 << 10) + 5).count == (64 << 10) + 5) }
  }

  @Test(arguments: kinds)
  func aRejectedHandshakeIsReportedToTheClientAndTheLog(_ kind: ReactorKind) throws {
    let server = try SecureServer(kind) {
      $0.trusted = try file("ca.pem")
      $0.verifies = true
    }
    defer { server.stop() }
    let known = try SecureSocket(server, certificate: "alice")
    try known.send(request("E", "hello"))
    #expect(try known.receive(exactly: 10) == request("E", "hello"))
    for (name, reason) in [(nil, "certificate required"), ("stranger", "unknown certificate authority")]
      as [(String?, String)]
    {
      // In TLS 1.3, the client finishes its handshake before the server validates its certificate.
      var why = ""
      do {
        let socket = try SecureSocket(server, certificate: name)
        _ = try socket.receive(exactly: 1)
      } catch { why = "\(error)" }
      #expect(why == "remote error: tls: \(reason)")
    }
    let plain = try PlainSocket(server.echo)
    try plain.send("GET / HTTP/1.1\r\n\r\n")
    #expect(try plain.text().hasSuffix("Client sent an HTTP request to an HTTPS server.\n"))
    let other = try PlainSocket(server.echo)
    try other.send(request("E", "hello"))
    #expect(try other.receiveToEnd().isEmpty)
    #expect(eventually { server.rejections.count == 4 })
    #expect(server.rejections.contains("tls: client didn't provide a certificate"))
    #expect(server.rejections.contains("tls: first record does not look like a TLS handshake"))
  }

  @Test(arguments: kinds)
  func oneListenerServesPlaintextAndTLS(_ kind: ReactorKind) throws {
    let server = try SecureServer(kind, allowsPlaintext: true)
    defer { server.stop() }
    let (plain, secure) = (try PlainSocket(server.echo), try SecureSocket(server))
    for _ in 0..<2 {
      try plain.send(request("E", "plain"))
      try secure.send(request("E", "secure"))
      #expect(try plain.frame() == Array("Eplain".utf8))
      #expect(try secure.receive(exactly: 11) == request("E", "secure"))
    }
  }

  @Test(.testClock, arguments: kinds)
  func unfinishedHandshakesTimeOutWithoutBlockingOthers(_ kind: ReactorKind) throws {
    var limits = ReactorLimits.forTests
    limits.greeting_ms = 2 * hour_ms
    var handshakes = HandshakePool.Limits(threads: 1)
    (handshakes.pendingPerSource, handshakes.patience_ms) = (4, hour_ms)
    let server = try SecureServer(kind, limits: limits, handshakes: handshakes)
    defer { server.stop() }
    var options = TLSOptions(.client)
    options.trusted = try file("ca.pem")
    let policy = try TLSPolicy(options)
    func startHandshake(_ index: Int) throws -> PlainSocket {
      let socket = try PlainSocket(server.echo)
      guard index % 5 != 0 else { return socket }
      var hello = OutBuffer()
      defer { hello.free() }
      _ = try #require(TLSStream(policy, protocols: [])).performHandshake(
        UnsafeRawBufferPointer(start: nil, count: 0), response: &hello)
      try socket.send(Array(hello.bytes.prefix(index % 5 == 1 ? 20 : .max)))
      return socket
    }
    let standing = try SecureSocket(server)
    let half = try (0..<50).map(startHandshake)
    #expect(eventually { server.pool.pendingCount == 4 && server.echo.counter(.accepted) == 51 })
    try standing.send(request("E", "x"))
    #expect(try standing.receive(exactly: 6) == request("E", "x"))
    #expect(server.rejections.isEmpty)
    // Waiting handshakes evict pending ones.
    TestClock.advance(ms: hour_ms)
    #expect(eventually { Set(server.rejections) == ["tls: too many pending handshakes"] })
    TestClock.advance(ms: hour_ms)
    #expect(eventually { server.rejections.count == half.count })
    // A rejected connection may linger.
    TestClock.advance(ms: day_ms)
    #expect(eventually { server.echo.connections() == 1 && server.pool.pendingCount == 0 })
    #expect(server.rejections.count == half.count)
    #expect(Set(server.rejections) == ["tls: handshake deadline exceeded", "tls: too many pending handshakes"])
    let next = try SecureSocket(server)
    try next.send(request("E", "y"))
    #expect(try next.receive(exactly: 6) == request("E", "y"))
    withExtendedLifetime((half, standing)) {}
  }

  @Test(arguments: kinds)
  func revokingACertificateClosesItsConnections(_ kind: ReactorKind) throws {
    let folder = try TemporaryDirectory()
    func put(_ name: String) throws {
      try Data(contentsOf: URL(fileURLWithPath: Certificates.path(name))).write(
        to: URL(fileURLWithPath: folder.file("list")))
    }
    try put("empty.crl")
    let server = try SecureServer(kind) {
      $0.trusted = try file("ca.pem")
      $0.verifies = true
      $0.revoked = TLSFile(flag: "--client-crl-file", path: folder.file("list"))
    }
    defer { server.stop() }
    let (alice, revoked) = (
      try SecureSocket(server, certificate: "alice"), try SecureSocket(server, certificate: "revoked")
    )
    for socket in [alice, revoked] {
      try socket.send(request("E", "x"))
      _ = try socket.receive(exactly: 6)
    }
    try put("revoked.crl")
    #expect(eventually { if case .reloaded = server.endpoint.look() { true } else { false } })
    #expect(eventually { server.echo.connections() == 1 })
    #expect(server.rejections.contains { $0.hasPrefix("transport: certificate serial ") })
    try alice.send(request("E", "y"))
    #expect(try alice.receive(exactly: 6) == request("E", "y"))
    #expect(throws: TLSFailure.self) { _ = try SecureSocket(server, certificate: "revoked").receive(exactly: 1) }
  }
}
