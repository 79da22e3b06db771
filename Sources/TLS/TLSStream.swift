// One connection's TLS: bytes in, bytes out, whoever moves them. One thread at a time.
import CTLS
import NeedletailBytes

/// Sendable: it is handed from thread to thread as a whole.
package final class TLSStream: @unchecked Sendable {
  package let policy: TLSPolicy
  private let ssl: OpaquePointer
  private let io: UnsafeMutablePointer<nt_tls_io>
  /// What may be spoken over it, the preferred first; ALPN's names.
  private let protocols: [String]
  /// The one that both sides chose; nil where the client did not ask.
  package private(set) var chosenProtocol: String?
  /// Whom a client means to reach.
  let serverName: String?
  /// Why the other side's certificate was refused, where OpenSSL has no word for it.
  var refusal: String?
  /// The common name of the other side's certificate, once hands are shaken; nil where it has none.
  package private(set) lazy var peerName: [UInt8]? = SSL_get0_peer_certificate(ssl)
    .flatMap { PeerCertificate.commonName($0) }.map { Array($0.utf8) }
  /// Of the certificates that the other side sent.
  var serials: [[UInt8]] = []

  /// Nil where memory is refused. `serverName`: a client's, which the server's certificate must be for.
  package init?(_ policy: TLSPolicy, protocols: [String], serverName: String? = nil) {
    guard let made = SSL_new(policy.context) else { return nil }
    self.policy = policy
    self.protocols = protocols
    self.serverName = serverName
    ssl = made
    io = .allocate(capacity: 1)
    io.initialize(to: nt_tls_io())
    guard nt_tls_attach(ssl, TLSStream.method, io) == 1 else { return nil }
    SSL_set_ex_data(ssl, 0, Unmanaged.passUnretained(self).toOpaque())
    if policy.options.side == .server { SSL_set_accept_state(ssl) } else { prepareClient() }
  }

  deinit {
    SSL_free(ssl)
    free(io.pointee.own)
    io.deallocate()
  }

  private nonisolated(unsafe) static let method = nt_tls_method()

  static func of(_ ssl: OpaquePointer) -> TLSStream? {
    SSL_get_ex_data(ssl, 0).map { Unmanaged<TLSStream>.fromOpaque($0).takeUnretainedValue() }
  }

  private func prepareClient() {
    SSL_set_connect_state(ssl)
    let names = protocols.flatMap { [UInt8($0.utf8.count)] + Array($0.utf8) }
    if !names.isEmpty { SSL_set_alpn_protos(ssl, names, UInt32(names.count)) }
    // The policy checks the name. This flag keeps name constraints from treating the common name as a host.
    SSL_set_hostflags(ssl, UInt32(X509_CHECK_FLAG_NEVER_CHECK_SUBJECT))
    if let name = serverName.flatMap(HostName.indication) { _ = nt_tls_set_server_name(ssl, name) }
    ERR_clear_error()
  }

  // MARK: - The handshake

  package enum Handshake: Sendable {
    case unfinished
    case open
    case failed(TLSFailure)
  }

  /// Goes on with what has come. Appends what is to be sent, and tells how many bytes were taken: all but those that come
  /// behind the handshake. A client begins with none.
  package func shakeHands(_ bytes: UnsafeRawBufferPointer, answer: inout OutBuffer) -> (taken: Int, Handshake) {
    give(bytes)
    let result = SSL_do_handshake(ssl)
    let taken = bytes.count - io.pointee.in_count
    takeBack(&answer)
    if result == 1 { return (taken, finishHandshake()) }
    if SSL_get_error(ssl, result) == SSL_ERROR_WANT_READ { return (taken, .unfinished) }
    return (taken, .failed(.ofLastCall(ssl)))
  }

  package var isResumed: Bool { SSL_session_reused(ssl) == 1 }

  /// Whom the other side's certificate is for; nil where it has sent none.
  package var peerHosts: [CertificateHost]? { SSL_get0_peer_certificate(ssl).map(PeerCertificate.hosts) }

  private func finishHandshake() -> Handshake {
    if policy.options.side == .client { noteProtocol() }
    // A ticket may outlive the certificate that it was given for.
    guard isResumed, let certificate = SSL_get0_peer_certificate(ssl) else { return .open }
    serials = TicketSerials.of(ssl)
    guard nt_tls_seconds_until(X509_get0_notAfter(certificate)) > 0 else {
      return .failed(
        TLSFailure("tls: failed to verify certificate: x509: certificate has expired or is not yet valid"))
    }
    return .open
  }

  private func noteProtocol() {
    var name: UnsafePointer<UInt8>?
    var count: UInt32 = 0
    SSL_get0_alpn_selected(ssl, &name, &count)
    guard let name, count > 0 else { return }
    chosenProtocol = String(decoding: UnsafeBufferPointer(start: name, count: Int(count)), as: UTF8.self)
  }

  /// The first of the server's protocols that the client has. `offered` is one name after another, each behind its length.
  private func choose(_ offered: UnsafeBufferPointer<UInt8>) -> UnsafeBufferPointer<UInt8>? {
    for wanted in protocols {
      var at = 0
      while at < offered.count {
        let end = at + 1 + Int(offered[at])
        guard end <= offered.count else { break }
        let name = UnsafeBufferPointer(rebasing: offered[(at + 1)..<end])
        if name.elementsEqual(wanted.utf8) {
          chosenProtocol = wanted
          return name
        }
        at = end
      }
    }
    return nil
  }

  static let choosesProtocol: SSL_CTX_alpn_select_cb_func = { ssl, name, count, offered, offeredCount, _ in
    guard let ssl, let stream = TLSStream.of(ssl), let name, let count, let offered,
      let chosen = stream.choose(UnsafeBufferPointer(start: offered, count: Int(offeredCount)))
    else { return SSL_TLSEXT_ERR_ALERT_FATAL }
    name.pointee = chosen.baseAddress
    count.pointee = UInt8(chosen.count)
    return SSL_TLSEXT_ERR_OK
  }

  // MARK: - Bytes

  package struct Reading: Sendable {
    /// Bytes that were deciphered.
    package var count = 0
    /// The other side sends nothing more.
    package var isEnd = false
    package var failure: TLSFailure?
  }

  /// How much larger than what comes the room must be: a record that has come in part may become whole.
  package static let recordBytes = 20 << 10

  /// Deciphers all that has come; the room must have `recordBytes` more than that. What it does not tell yet is kept here.
  /// Appends what is to be sent, if there is something.
  package func read(
    _ bytes: UnsafeRawBufferPointer, into room: UnsafeMutableRawBufferPointer, answer: inout OutBuffer
  ) -> Reading {
    give(bytes)
    defer { takeBack(&answer) }
    var reading = Reading()
    while let start = room.baseAddress, reading.count < room.count {
      var count = 0
      let result = SSL_read_ex(ssl, start + reading.count, room.count - reading.count, &count)
      if result == 1 {
        reading.count += count
        // Another read would only allocate OpenSSL's buffer and find nothing.
        if io.pointee.in_count == 0, SSL_has_pending(ssl) == 0 { return reading }
        continue
      }
      switch SSL_get_error(ssl, result) {
      case SSL_ERROR_WANT_READ: break
      case SSL_ERROR_ZERO_RETURN: reading.isEnd = true
      default: reading.failure = .ofLastCall(ssl)
      }
      return reading
    }
    reading.failure = TLSFailure("tls: decrypted data exceeds the receive buffer")
    return reading
  }

  /// Enciphers the bytes and appends them. False where the connection is broken.
  package func write(_ bytes: UnsafeRawBufferPointer, into wire: inout OutBuffer) -> Bool {
    var at = 0
    while at < bytes.count {
      let part = UnsafeRawBufferPointer(rebasing: bytes[at..<min(at + TLSStream.atOnce, bytes.count)])
      let most = part.count + (part.count / (16 << 10) + 2) * TLSStream.recordOverhead
      io.pointee.lent = wire.reserve(most).assumingMemoryBound(to: UInt8.self)
      io.pointee.lent_count = 0
      io.pointee.lent_capacity = most
      var count = 0
      let result = SSL_write_ex(ssl, part.baseAddress, part.count, &count)
      wire.advance(io.pointee.lent_count)
      io.pointee.lent = nil
      // `most` assumes full-size records. A peer that negotiated shorter ones causes more overhead.
      takeBack(&wire)
      guard result == 1, count == part.count else {
        ERR_clear_error()
        return false
      }
      at += part.count
    }
    return true
  }

  private static let atOnce = 256 << 10
  /// Head, nonce, padding and checksum of a record, with whatever cipher.
  private static let recordOverhead = 256

  /// Says that nothing more will come.
  package func close(into wire: inout OutBuffer) {
    if SSL_shutdown(ssl) < 0 { ERR_clear_error() }
    takeBack(&wire)
  }

  private func give(_ bytes: UnsafeRawBufferPointer) {
    io.pointee.in = bytes.baseAddress?.assumingMemoryBound(to: UInt8.self)
    io.pointee.in_count = bytes.count
  }

  /// The caller's memory is no longer looked at, and gets what OpenSSL wrote.
  private func takeBack(_ answer: inout OutBuffer) {
    io.pointee.in = nil
    io.pointee.in_count = 0
    guard io.pointee.own_count > 0, let own = io.pointee.own else { return }
    answer.append(own, io.pointee.own_count)
    free(own)
    io.pointee.own = nil
    io.pointee.own_count = 0
    io.pointee.own_capacity = 0
  }

  /// Why the connection may not go on under the policy that is current now: a certificate of the other side was revoked.
  package func revocation(by current: TLSPolicy) -> TLSFailure? {
    current.firstRevoked(serials).map { TLSFailure(TLSPolicy.text(revoked: $0)) }
  }
}
