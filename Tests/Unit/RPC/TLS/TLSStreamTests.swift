import Glibc
import NeedletailSystem
import TestSupport
import Testing

@testable import NeedletailTLS

private func file(_ name: String) throws -> TLSFile { TLSFile(flag: "--\(name)", path: try Certificates.path(name)) }

private func makeServer(_ name: String = "server", _ adjust: (inout TLSOptions) throws -> Void = { _ in }) throws
  -> TLSPolicy
{
  var options = TLSOptions(.server)
  options.certificate = try file("\(name).pem")
  options.key = try file("\(name).key")
  try adjust(&options)
  return try TLSPolicy(options)
}

private func makeClient(_ name: String? = nil, _ adjust: (inout TLSOptions) throws -> Void = { _ in }) throws
  -> TLSPolicy
{
  var options = TLSOptions(.client)
  options.trusted = try file("ca.pem")
  if let name {
    options.certificate = try file("\(name).pem")
    options.key = try file("\(name).key")
  }
  try adjust(&options)
  return try TLSPolicy(options)
}

/// One side of a connection, with its pending input.
private struct Side {
  let stream: TLSStream
  var incoming = OutBuffer()
  var state = TLSStream.Handshake.unfinished
  var text: [UInt8] = []
  var failure: TLSFailure?

  var isOpen: Bool { if case .open = state { true } else { false } }

  /// Consumes up to `bytes` of the input, and appends the output to the other side's input.
  mutating func turn(_ bytes: Int, _ other: inout Side) {
    let count = min(bytes, incoming.count)
    let part = Array(incoming.bytes[..<count])
    incoming.removeFirst(count)
    part.withUnsafeBytes { part in
      var rest = part
      if case .unfinished = state {
        let (taken, next) = stream.performHandshake(part, response: &other.incoming)
        state = next
        if case .failed(let why) = next { failure = why }
        guard isOpen else { return }
        rest = UnsafeRawBufferPointer(rebasing: part[taken...])
      }
      guard failure == nil else { return }
      read(rest, &other)
    }
  }

  private mutating func read(_ bytes: UnsafeRawBufferPointer, _ other: inout Side) {
    withUnsafeTemporaryAllocation(byteCount: bytes.count + TLSStream.recordBytes, alignment: 16) { room in
      let reading = stream.read(bytes, into: room, response: &other.incoming)
      text += room[..<reading.count]
      failure = reading.failure
    }
  }
}

/// Both sides in memory.
private struct Pair {
  var client: Side
  var server: Side

  init(_ client: TLSPolicy, _ server: TLSPolicy, name: String = "localhost", offers: [String] = ["h2"]) throws {
    self.client = Side(stream: try #require(TLSStream(client, protocols: offers, serverName: name)))
    self.server = Side(stream: try #require(TLSStream(server, protocols: ["needletail/1", "h2"])))
  }

  /// Runs until neither side has input. `cut` returns the number of bytes that a side consumes at a time.
  mutating func run(cut: () -> Int = { .max }) {
    client.turn(0, &server)
    while !client.incoming.isEmpty || !server.incoming.isEmpty {
      server.turn(cut(), &client)
      client.turn(cut(), &server)
    }
  }
}

private func isStill(_ endpoint: TLSEndpoint) -> Bool { if case nil = endpoint.look() { true } else { false } }

@Suite struct TLSStreamTests {
  @Test func dataRoundTripsHoweverRecordsAreSplit() throws {
    var random = SeededGenerator(23)
    let (client, server) = (try makeClient(), try makeServer())
    for round in 0..<20 {
      var pair = try Pair(client, server)
      let most = [1, 7, 100, 5_000, 40_000][round % 5]
      pair.run { Int.random(in: 1...most, using: &random) }
      #expect(pair.client.isOpen && pair.server.isOpen, "\(String(describing: pair.server.failure))")
      #expect(pair.client.stream.chosenProtocol == "h2" && pair.server.stream.chosenProtocol == "h2")
      let sent = (0..<Int.random(in: 0...(most < 1_000 ? 3_000 : 300_000), using: &random)).map { _ in
        UInt8.random(in: 0...255, using: &random)
      }
      sent.withUnsafeBytes { bytes in
        #expect(pair.client.stream.write(bytes, into: &pair.server.incoming))
        #expect(pair.server.stream.write(bytes, into: &pair.client.incoming))
      }
      pair.run { Int.random(in: 1...max(most, 64), using: &random) }
      #expect(pair.server.text == sent && pair.client.text == sent)
    }
  }

  @Test(
    "Who is let in, and what is said of the others",
    arguments: [
      ("alice", "ca.pem", nil), ("no-name", "ca.pem", nil), ("middle-client", "ca.pem", nil),
      (nil, "ca.pem", "tls: client didn't provide a certificate"),
      ("stranger", "ca.pem", "x509: certificate signed by unknown authority"),
      ("alice", "other-ca.pem", "x509: certificate signed by unknown authority"),
      ("expired", "ca.pem", "x509: certificate has expired or is not yet valid"),
      ("early", "ca.pem", "x509: certificate has expired or is not yet valid"),
      ("second-server", "ca.pem", "x509: certificate specifies an incompatible key usage"),
      // The certificate is trusted directly, although it is not a CA.
      ("alice", "alice.pem", nil),
    ] as [(String?, String, String?)])
  func theServerAcceptsOnlyValidTrustedClientCertificates(_ name: String?, _ trusted: String, _ rejection: String?)
    throws
  {
    let server = try makeServer {
      $0.trusted = try file(trusted)
      $0.verifies = true
    }
    for version in [TLSVersion.v1_2, .v1_3] {
      var pair = try Pair(try makeClient(name) { $0.maxVersion = version }, server)
      pair.run()
      #expect(pair.server.isOpen == (rejection == nil), "\(version): \(pair.server.failure?.description ?? "let in")")
      guard let rejection else { continue }
      #expect(
        pair.server.failure?.description.contains(rejection) == true, "\(String(describing: pair.server.failure))")
      #expect(pair.client.failure?.description.hasPrefix("remote error: tls: ") == true)
    }
  }

  @Test func aClientCertificateIsRejectedIfRevokedOrItsNameIsNotAllowed() throws {
    func rejection(_ name: String, _ adjust: (inout TLSOptions) throws -> Void) throws -> (String?, String?) {
      let server = try makeServer {
        $0.trusted = try file("ca.pem")
        $0.verifies = true
        try adjust(&$0)
      }
      var pair = try Pair(try makeClient(name), server)
      pair.run()
      return (pair.server.failure?.description, pair.client.failure?.description)
    }
    let revoked = try rejection("revoked") { $0.revoked = try file("revoked.crl") }
    #expect(revoked.0?.hasPrefix("transport: certificate serial ") == true)
    #expect(revoked.1 == "remote error: tls: revoked certificate")
    #expect(try rejection("alice") { $0.revoked = try file("revoked.crl") } == (nil, nil))
    #expect(try rejection("middle-client") { $0.revoked = try file("middle.crl") }.0 != nil)
    let other = try rejection("alice") { $0.commonNames = ["bob"] }
    #expect(other == ("client certificate authentication failed", "remote error: tls: bad certificate"))
    #expect(try rejection("alice") { $0.commonNames = ["bob", "alice"] } == (nil, nil))
    #expect(try rejection("no-name") { $0.commonNames = ["bob"] }.0 != nil)
    #expect(try rejection("alice") { $0.hosts = ["example.org", "alice.example.org"] } == (nil, nil))
    #expect(try rejection("alice") { $0.hosts = ["alice"] }.0 == "client certificate authentication failed")
  }

  @Test func theClientVerifiesTheServersNameAndCA() throws {
    func rejection(_ server: String, _ name: String = "localhost", _ trusted: String = "ca.pem") throws -> String? {
      var pair = try Pair(try makeClient { $0.trusted = try file(trusted) }, try makeServer(server), name: name)
      pair.run()
      return pair.client.failure?.description
    }
    for name in ["localhost", "localhost.", "127.0.0.1", "::1"] { #expect(try rejection("server", name) == nil) }
    #expect(try rejection("server-chain") == nil)
    #expect(
      try rejection("strange-server")
        == "tls: failed to verify certificate: x509: certificate is valid for example.org, not localhost")
    #expect(try rejection("server", "localhost", "other-ca.pem")?.contains("unknown authority") == true)
    var pair = try Pair(try makeClient { $0.verifies = false }, try makeServer("strange-server"))
    pair.run()
    #expect(pair.client.isOpen)
  }

  @Test func aTLSHandshakeFailsWithoutACommonVersionCipherSuiteOrALPNProtocol() throws {
    func rejection(
      _ client: TLSPolicy, _ server: TLSPolicy, offers: [String] = ["h2"]
    ) throws -> (String?, String?) {
      var pair = try Pair(client, server, offers: offers)
      pair.run()
      return (pair.server.failure?.description, pair.client.failure?.description)
    }
    let old = try makeClient { $0.maxVersion = .v1_2 }
    let version = try rejection(old, try makeServer { $0.minVersion = .v1_3 })
    #expect(version.0 == "tls: client offered only unsupported versions")
    #expect(version.1 == "remote error: tls: protocol version not supported")
    let suite = try rejection(
      old,
      try makeServer { $0.cipherSuites = [try #require(CipherSuite(named: "TLS_ECDHE_RSA_WITH_AES_128_GCM_SHA256"))] })
    #expect(suite.0 == "tls: no cipher suite supported by both client and server")
    let other = try rejection(try makeClient(), try makeServer(), offers: ["spdy/3"])
    #expect(other.1 == "remote error: tls: no application protocol")
    #expect(try rejection(try makeClient(), try makeServer(), offers: []) == (nil, nil))
  }

  @Test func corruptBytesInAClientsTLSHandshakeCauseAnErrorInTheServerAndNoCrash() throws {
    var random = SeededGenerator(5)
    let (client, server) = (
      try makeClient("alice"),
      try makeServer {
        $0.trusted = try file("ca.pem"); $0.verifies = true
      }
    )
    var broken = 0
    for _ in 0..<400 {
      var pair = try Pair(client, server)
      pair.client.turn(0, &pair.server)
      for _ in 0..<8 {
        if Int.random(in: 0..<4, using: &random) == 0, !pair.server.incoming.isEmpty,
          let start = pair.server.incoming.start
        {
          let at = Int.random(in: 0..<pair.server.incoming.count, using: &random)
          start.storeBytes(of: UInt8.random(in: 0...255, using: &random), toByteOffset: at, as: UInt8.self)
        }
        pair.server.turn(Int.random(in: 1...2_000, using: &random), &pair.client)
        pair.client.turn(.max, &pair.server)
      }
      if pair.server.failure != nil { broken += 1 }
    }
    #expect(broken > 100)
  }

  @Test func unusableCertificateAndKeyFilesAreReportedWithTheReason() throws {
    let folder = try TemporaryDirectory()
    func rejection(_ adjust: (inout TLSOptions) throws -> Void) -> String? {
      do { _ = try makeServer("server", adjust) } catch let error as TLSFileError { return error.description } catch {
        return "\(error)"
      }
      return nil
    }
    func written(_ text: String) throws -> TLSFile {
      let path = folder.file("written")
      try text.write(toFile: path, atomically: true, encoding: .utf8)
      return TLSFile(flag: "--given", path: path)
    }
    #expect(
      rejection { $0.key = TLSFile(flag: "--key-file", path: "/nonexistent") }
        == "--key-file /nonexistent: No such file or directory")
    #expect(
      rejection { $0.key = try file("alice.key") }?.hasSuffix("tls: private key does not match public key") == true)
    #expect(rejection { $0.certificate = try file("server.key") }?.contains("no PEM certificate") == true)
    #expect(
      rejection { $0.certificate = try written("-----BEGIN CERTIFICATE-----\nAAAA\n-----END CERTIFICATE-----\n") }?
        .contains("malformed certificate") == true)
    #expect(rejection { $0.key = try written("") }?.contains("no private key") == true)
    #expect(rejection { $0.revoked = try written("x") }?.contains("revocation list") == true)
    #expect(rejection { $0.trusted = TLSFile(flag: "--given", path: folder.path) }?.contains("Is a directory") == true)
    #expect(rejection { _ in } == nil)
  }

  @Test func aChangedTLSCertificateIsReloadedOnlyOnceThePrivateKeyFileMatchesIt() throws {
    let folder = try TemporaryDirectory()
    func put(_ name: String, _ ending: String) throws {
      let text = try String(contentsOfFile: try Certificates.path("\(name).\(ending)"), encoding: .utf8)
      try text.write(toFile: folder.file("own.\(ending)"), atomically: true, encoding: .utf8)
    }
    try put("server", "pem")
    try put("server", "key")
    var options = TLSOptions(.server)
    options.certificate = TLSFile(flag: "--cert-file", path: folder.file("own.pem"))
    options.key = TLSFile(flag: "--key-file", path: folder.file("own.key"))
    let endpoint = TLSEndpoint("client", options)
    #expect(endpoint.policy == nil)
    try endpoint.load()
    let first = try #require(endpoint.policy)
    #expect(isStill(endpoint))
    try put("second-server", "pem")
    // The first check sees a file that has just changed. The second finds that the key does not match.
    #expect(isStill(endpoint))
    guard case .failed(let error) = endpoint.look() else { return #expect(Bool(false), "taken without its key") }
    #expect(error.reason.contains("does not match") && endpoint.policy === first && isStill(endpoint))
    try put("second-server", "key")
    #expect(isStill(endpoint))
    guard case .reloaded = endpoint.look() else { return #expect(Bool(false), "not taken over") }
    #expect(endpoint.policy !== first)
  }

  @Test func autoTLSReusesItsSelfSignedCertificateWhichIsValidOnlyForTheGivenHosts() throws {
    let folder = try TemporaryDirectory()
    func files(years: Int = 1) throws -> TLSPolicy {
      let made = try SelfSigned.files(
        in: folder.file("a/b"), hosts: ["localhost", "10.0.0.1"], years: years, allowsClientAuth: false,
        flag: "--auto-tls")
      var options = TLSOptions(.server)
      (options.certificate, options.key) = made
      return try TLSPolicy(options)
    }
    let made = try files()
    #expect(try files().certificateExpiry == made.certificateExpiry)
    var status = stat()
    #expect(stat(folder.file("a/b/key.pem"), &status) == 0 && status.st_mode & 0o777 == 0o600)
    for (name, isRight) in [("localhost", true), ("10.0.0.1", true), ("example.org", false)] {
      var pair = try Pair(try makeClient { $0.trusted = made.options.certificate }, made, name: name)
      pair.run()
      #expect(pair.client.isOpen == isRight)
    }
  }
}
