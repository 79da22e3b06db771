// Peer TLS. Both sides of a connection apply the same rules.
import CNeedletail
import Foundation
import NeedletailTLS
import NeedletailSystem
import NeedletailTransport
import Synchronization
import TestSupport
import Testing

@testable import NeedletailMember
@testable import NeedletailServer

private func file(_ name: String) throws -> TLSFile { TLSFile(flag: "--\(name)", path: try Certificates.path(name)) }

/// A member's certificate files and TLS options.
private func security(
  _ name: String?, _ trusted: String = "ca.pem", checksOrigins: Bool = true,
  _ adjust: (inout TLSOptions) throws -> Void = { _ in }
) throws -> PeerSecurity {
  func endpoint(_ side: TLSOptions.Side) throws -> TLSEndpoint {
    var options = TLSOptions(side)
    options.certificate = try name.map { try file("\($0).pem") }
    options.key = try name.map { try file("\($0).key") }
    options.trusted = try file(trusted)
    options.verifies = true
    try adjust(&options)
    let endpoint = TLSEndpoint("peer", options)
    try endpoint.load()
    return endpoint
  }
  return PeerSecurity(
    accepting: try endpoint(.server), dialling: try endpoint(.client), checksOrigins: checksOrigins
  ) { _, _ in }
}

/// Two ends of a connection over loopback.
private func connect() throws -> (dialled: PeerConnection, accepted: PeerConnection) {
  let listener = try #require(try ListenAddress.tcp(host: "127.0.0.1", port: 0).listen().first)
  defer { close(listener) }
  let dialled = try PeerDialer.connect("http://127.0.0.1:\(nt_local_port(listener))", nil)
  let accepted = PeerConnection(nt_accept(listener))
  _ = nt_set_blocking(accepted.descriptor, 0)
  return (dialled, accepted)
}

/// Performs a handshake and returns each side's error.
private func meet(_ dialler: PeerSecurity, _ listener: PeerSecurity) throws -> (dialler: String?, listener: String?) {
  let (dialled, accepted) = try connect()
  let rejection = Guarded<String?>(nil)
  let thread = try Thread("listener") {
    do {
      accepted.cipher = try listener.welcome(accepted.descriptor)
    } catch {
      rejection.withLock { $0 = "\(error)" }
      PeerHandshake(accepted.descriptor).linger()
    }
  }
  var why: String?
  do { dialled.cipher = try dialler.greet(dialled.descriptor, "127.0.0.1") } catch { why = error.description }
  if why != nil { shutdown(dialled.descriptor, Int32(SHUT_WR)) }
  thread.join()
  let theirs = rejection.withLock { $0 }
  // With TLS 1.3 the dialer learns of a rejection only after its own handshake has finished.
  if why == nil, theirs != nil {
    let socket = PeerSocket(id: 1, dialled, isDialed: true)
    let room = UnsafeMutableRawBufferPointer.allocate(byteCount: 256 << 10, alignment: 16)
    defer { room.deallocate() }
    while socket.receive(room).isOpen { usleep(1_000) }
    why = socket.cipher?.failure?.description
  }
  return (why, theirs)
}

@Suite struct PeerSecurityTests {
  @Test(
    "Who is no member is let in by neither side",
    arguments: [
      ("member", "member", nil, nil),
      (nil, "member", "remote error: tls: certificate required", "tls: client didn't provide a certificate"),
      (
        "stranger", "member", "remote error: tls: unknown certificate authority",
        "certificate signed by unknown authority"
      ),
      ("expired", "member", "remote error: tls: expired certificate", "certificate has expired or is not yet valid"),
      ("early", "member", "remote error: tls: ", "certificate has expired or is not yet valid"),
      ("elsewhere", "member", nil, "x509: certificate is valid for 192.0.2.1, not 127.0.0.1"),
      (
        "member", "elsewhere", "certificate is valid for 192.0.2.1, not 127.0.0.1", "remote error: tls: bad certificate"
      ),
      (
        "member", "stranger", "certificate signed by unknown authority",
        "remote error: tls: unknown certificate authority"
      ),
    ] as [(String?, String, String?, String?)])
  func aPeerTLSConnectionFailsIfEitherSideHasAnInvalidCertificate(
    _ dialler: String?, _ listener: String, _ whyNot: String?, _ whyRejected: String?
  ) throws {
    let found = try meet(try security(dialler), try security(listener))
    #expect((found.listener == nil) == (whyRejected == nil), "\(found)")
    if let whyRejected { #expect(found.listener?.contains(whyRejected) == true, "\(found)") }
    if let whyNot { #expect(found.dialler?.contains(whyNot) == true, "\(found)") }
  }

  @Test func aPeerTLSHandshakeRejectsRevokedCertificatesAndNamesOutsideTheAllowlist() throws {
    let member = try security("member")
    let others = try security("member") { $0.commonNames = ["other"] }
    let rejection = "client certificate authentication failed"
    #expect(try meet(member, others) == ("remote error: tls: bad certificate", rejection))
    #expect(try meet(others, member) == (rejection, "remote error: tls: bad certificate"))
    let hosts = try security("member") { $0.hosts = ["other.invalid"] }
    #expect(try meet(member, hosts).listener == rejection)
    let own = try security("member") { $0.commonNames = ["other", "member"] }
    #expect(try meet(own, own) == (nil, nil))
    let strict = try security("member") { $0.revoked = try file("revoked.crl") }
    #expect(try meet(member, strict) == (nil, nil))
    #expect(try meet(try security("revoked"), strict).listener?.hasPrefix("transport: certificate serial ") == true)
  }

  @Test func aPeersSourceAddressMustMatchItsCertificate() throws {
    let here = PeerOrigin(address: "127.0.0.1")
    let (address, other) = (
      CertificateHost("127.0.0.1", isAddress: true), CertificateHost("192.0.2.1", isAddress: true)
    )
    #expect(here.objection(to: []) == nil)
    #expect(here.objection(to: [other, address]) == nil)
    #expect(here.objection(to: [other, CertificateHost("localhost")]) == nil)
    #expect(here.objection(to: [other])?.contains("valid for 192.0.2.1, not 127.0.0.1") == true)
    #expect(try meet(try security("elsewhere"), try security("member", checksOrigins: false)) == (nil, nil))
    let origins = PeerOrigins()
    var asked = 0
    for host in [other, other, address, address] {
      let found = origins.objection(to: [host], of: here) {
        asked += 1
        return $0.objection(to: [host])
      }
      #expect((found == nil) == (host == address))
    }
    #expect(asked == 3, "only an acceptance is remembered")
  }

  @Test func aPeerIsAcceptedIfAnyOfItsReverseDNSNamesMatchesItsCertificate() {
    func objection(_ names: [String]) -> String? {
      PeerOrigin(address: "192.0.2.1", namesOfAddress: { _ in names }, addressesOfName: { _ in [] })
        .objection(to: [CertificateHost("*.svc.test")])
    }
    #expect(objection(["m.other.test", "m.svc.test"]) == nil)
    #expect(objection(["m.other.test", "m.notsvc.test"]) != nil)
  }

  @Test func peersOnUnixSocketsSkipTheSourceAddressCheck() throws {
    let folder = try TemporaryDirectory()
    let path = folder.file("peer")
    let listener = try #require(try ListenAddress.unix(path: path).listen().first)
    defer { close(listener) }
    // The dialer's certificate is for 192.0.2.1, and the listener's for localhost.
    let (dialer, member) = (try security("elsewhere"), try security("member"))
    let isWelcome = Guarded(false)
    let thread = try Thread("listener") {
      let accepted = PeerConnection(nt_accept(listener))
      _ = nt_set_blocking(accepted.descriptor, 0)
      let cipher = try? member.welcome(accepted.descriptor)
      isWelcome.withLock { $0 = cipher != nil }
    }
    let dialled = try PeerDialer.connect("unixs://\(path)", dialer)
    thread.join()
    #expect(dialled.cipher != nil && isWelcome.withLock { $0 })
    #expect(PeerDialer.serverName(.unix(path: "m.test:2380")) == "m.test")
  }

  /// A frame larger than the kernel's buffers arrives intact. A reloaded revocation list applies to the open
  /// connection.
  @Test func anOpenTLSPeerConnectionDeliversLargeFramesAndDetectsThatItsPeersCertificateIsRevoked() throws {
    let folder = try TemporaryDirectory()
    let list = folder.file("list")
    func put(_ name: String) throws {
      try FileManager.default.copyItem(atPath: try Certificates.path(name), toPath: list + ".new")
      rename(list + ".new", list)
    }
    try put("empty.crl")
    let listener = try security("member") { $0.revoked = TLSFile(flag: "--list", path: list) }
    let (dialled, accepted) = try connect()
    let thread = try Thread("listener") { accepted.cipher = try? listener.welcome(accepted.descriptor) }
    dialled.cipher = try security("revoked").greet(dialled.descriptor, "127.0.0.1")
    thread.join()
    let (one, other) = (PeerSocket(id: 1, dialled, isDialed: true), PeerSocket(id: 2, accepted, isDialed: false))
    let room = UnsafeMutableRawBufferPointer.allocate(byteCount: 256 << 10, alignment: 16)
    defer { room.deallocate() }
    let body = [UInt8](count: 3_000_000) { $0 &* 31 >> 3 }
    (one.phase, other.phase) = (.open, .open)
    let message = PeerMessage.response(PeerResponse(number: 1, status: StatusCode.ok.rawValue, body: body))
    one.send(message)
    var found: PeerMessage?
    var isGreeted = false
    while found == nil, !one.hasFailed, !other.hasFailed {
      one.flush()
      #expect(other.receive(room).isOpen)
      if !isGreeted { isGreeted = other.takePreface() == true }
      if isGreeted { found = try other.nextMessage() }
    }
    #expect(found == message && one.backlog == 0)
    #expect(other.cipher?.revocation() == nil)
    try put("revoked.crl")
    try listener.accepting.load()
    #expect(other.cipher?.revocation()?.description.contains("revoked") == true)
  }

  /// Stalled handshakes cannot block a member for long. The next test covers the error for a peer without TLS.
  @Test func atThePeerHandshakeLimitAStalledTLSHandshakeIsEvictedToAdmitANewPeer() throws {
    let listener = try security("member")
    let tlsAcceptor = PeerTLSAcceptor(listener)
    let welcomed = Atomic(0)
    var silent: [PeerConnection] = []
    for _ in 0..<PeerTLSAcceptor.handshakesPerSourceMax + 4 {
      let (dialled, accepted) = try connect()
      silent.append(dialled)
      tlsAcceptor.greet(accepted) { _ in welcomed.wrappingAdd(1, ordering: .relaxed) }
    }
    usleep(600_000)
    let (dialled, accepted) = try connect()
    tlsAcceptor.greet(accepted) { _ in welcomed.wrappingAdd(1, ordering: .relaxed) }
    dialled.cipher = try listener.greet(dialled.descriptor, "127.0.0.1")
    #expect(eventually { welcomed.load(ordering: .relaxed) == 1 })
  }

  @Test func aTLSPeerListenerRejectsAPlaintextPeerAndTellsItToUseHTTPS() throws {
    let listener = try security("member")
    let (dialled, accepted) = try connect()
    let socket = PeerSocket(id: 1, dialled, isDialed: true)
    socket.send(.hello(PeerHello(clusterID: 1, from: 2, to: 3)))
    socket.flush()
    #expect(throws: TLSFailure("a peer connected without TLS")) { try listener.welcome(accepted.descriptor) }
    let room = UnsafeMutableRawBufferPointer.allocate(byteCount: 64 << 10, alignment: 16)
    defer { room.deallocate() }
    #expect(socket.receive(room).isOpen)
    let response = try socket.nextMessage()
    let rejection: PeerRejection? = if case .rejection(let rejection) = response { rejection } else { nil }
    #expect(rejection?.text.contains("https://") == true)
  }
}
