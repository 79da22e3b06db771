// The TLS state of one connection, over memory buffers. The caller does the I/O. Only one thread may use it at a time.
import CTLS
import NeedletailSystem

/// Sendable: ownership passes from thread to thread, and is never shared.
package final class TLSStream: @unchecked Sendable {
  package let policy: TLSPolicy
  private let ssl: OpaquePointer
  private let io: UnsafeMutablePointer<nt_tls_io>
  /// The supported ALPN protocols, in order of preference.
  private let protocols: [String]
  /// The negotiated protocol; nil if none was negotiated.
  package private(set) var chosenProtocol: String?
  /// For a client: the host that it connects to.
  let serverName: String?
  /// Why the peer's certificate was rejected, if the reason is one of the policy's rules.
  var rejection: String?
  /// The common name of the peer's certificate, if any. Read it only after the handshake.
  package private(set) lazy var peerName: [UInt8]? = SSL_get0_peer_certificate(ssl)
    .flatMap { PeerCertificate.commonName($0) }.map { Array($0.utf8) }
  /// The serial numbers of the certificates that the peer sent.
  var serials: [[UInt8]] = []

  /// Nil if allocation fails. A client passes `serverName`, for which the server's certificate must be valid.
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

  /// Continues the handshake with received bytes, and appends the bytes to send. Returns the number of bytes consumed,
  /// which excludes any that follow the handshake. A client makes its first call with no bytes.
  package func performHandshake(_ bytes: UnsafeRawBufferPointer, response: inout OutBuffer) -> (taken: Int, Handshake) {
    give(bytes)
    let result = SSL_do_handshake(ssl)
    let taken = bytes.count - io.pointee.in_count
    takeBack(&response)
    if result == 1 { return (taken, finishHandshake()) }
    if SSL_get_error(ssl, result) == SSL_ERROR_WANT_READ { return (taken, .unfinished) }
    return (taken, .failed(.fromErrorQueue(ssl)))
  }

  package var isResumed: Bool { SSL_session_reused(ssl) == 1 }

  /// The hosts for which the peer's certificate is valid. Nil if the peer sent no certificate.
  package var peerHosts: [CertificateHost]? { SSL_get0_peer_certificate(ssl).map(PeerCertificate.hosts) }

  private func finishHandshake() -> Handshake {
    if policy.options.side == .client { noteProtocol() }
    // On resumption, check the certificate's expiry again, because a ticket may outlive its certificate.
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

  /// The first of the server's protocols that the client offers. `offered` is a sequence of length-prefixed names.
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

  static let alpnCallback: SSL_CTX_alpn_select_cb_func = { ssl, name, count, offered, offeredCount, _ in
    guard let ssl, let stream = TLSStream.of(ssl), let name, let count, let offered,
      let chosen = stream.choose(UnsafeBufferPointer(start: offered, count: Int(offeredCount)))
    else { return SSL_TLSEXT_ERR_ALERT_FATAL }
    name.pointee = chosen.baseAddress
    count.pointee = UInt8(chosen.count)
    return SSL_TLSEXT_ERR_OK
  }

  // MARK: - Application data

  package struct Reading: Sendable {
    /// The number of plaintext bytes.
    package var count = 0
    /// The peer has sent close_notify.
    package var isEnd = false
    package var failure: TLSFailure?
  }

  /// The output space that `read` needs beyond the input's size, because the input may complete a buffered partial
  /// record.
  package static let recordBytes = 20 << 10

  /// Decrypts all of `bytes` into `room`, which must be `recordBytes` larger. An incomplete record is buffered for the
  /// next call. Appends any bytes that TLS must send in reply.
  package func read(
    _ bytes: UnsafeRawBufferPointer, into room: UnsafeMutableRawBufferPointer, response: inout OutBuffer
  ) -> Reading {
    give(bytes)
    defer { takeBack(&response) }
    var reading = Reading()
    while let start = room.baseAddress, reading.count < room.count {
      var count = 0
      let result = SSL_read_ex(ssl, start + reading.count, room.count - reading.count, &count)
      if result == 1 {
        reading.count += count
        // Stop once all input is consumed. Another read would only allocate OpenSSL's buffer and find nothing.
        if io.pointee.in_count == 0, SSL_has_pending(ssl) == 0 { return reading }
        continue
      }
      switch SSL_get_error(ssl, result) {
      case SSL_ERROR_WANT_READ: break
      case SSL_ERROR_ZERO_RETURN: reading.isEnd = true
      default: reading.failure = .fromErrorQueue(ssl)
      }
      return reading
    }
    reading.failure = TLSFailure("tls: decrypted data exceeds the receive buffer")
    return reading
  }

  /// Encrypts the bytes and appends them to `wire`. False if the connection has failed.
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
      // Appends the ciphertext that did not fit in `most`, as happens if the peer negotiated shorter records.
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
  /// An upper bound on a record's header, nonce, padding and MAC, for any cipher.
  private static let recordOverhead = 256

  /// Appends the close_notify alert.
  package func close(into wire: inout OutBuffer) {
    if SSL_shutdown(ssl) < 0 { ERR_clear_error() }
    takeBack(&wire)
  }

  private func give(_ bytes: UnsafeRawBufferPointer) {
    io.pointee.in = bytes.baseAddress?.assumingMemoryBound(to: UInt8.self)
    io.pointee.in_count = bytes.count
  }

  /// Drops the reference to the caller's input, and appends the output that OpenSSL produced.
  private func takeBack(_ response: inout OutBuffer) {
    io.pointee.in = nil
    io.pointee.in_count = 0
    guard io.pointee.own_count > 0, let own = io.pointee.own else { return }
    response.append(own, io.pointee.own_count)
    free(own)
    io.pointee.own = nil
    io.pointee.own_count = 0
    io.pointee.own_capacity = 0
  }

  /// The error if `current` has revoked one of the peer's certificates, so that the connection must close.
  package func revocation(by current: TLSPolicy) -> TLSFailure? {
    current.firstRevoked(serials).map { TLSFailure(TLSPolicy.text(revoked: $0)) }
  }
}
