// An endpoint's credentials and verification rules, loaded from its files as a unit. Every accepted, dialed or resumed
// connection uses the current policy. A policy is immutable; a change of the files creates a new one.
import CTLS
import Glibc
import NeedletailSystem

/// Sendable: OpenSSL's context is thread-safe, and nothing changes once `init` has returned.
package final class TLSPolicy: @unchecked Sendable {
  let context: OpaquePointer
  package let options: TLSOptions
  /// The serial numbers of revoked certificates.
  private(set) var revoked: Set<[UInt8]> = []
  /// When the endpoint's own certificate expires, in Unix seconds. Nil without a certificate.
  package private(set) var certificateExpiry: Int?

  /// Loads the files. Throws at the first error, which names its file.
  package init(_ options: TLSOptions) throws(TLSFileError) {
    guard let made = nt_tls_context(options.side == .server ? 1 : 0) else { fatalError("out of memory for TLS") }
    context = made
    self.options = options
    defer { ERR_clear_error() }
    setVersions()
    if let file = options.certificate { try loadCertificate(file) }
    if let file = options.key { try loadKey(file) }
    if let file = options.trusted { try loadTrusted(file) }
    if let file = options.revoked { revoked = try TLSPolicy.revoked(file) }
    if options.side == .client, options.trusted == nil { SSL_CTX_set_default_verify_paths(context) }
    verifyPeers()
    setSessionIDContext()
    if options.side == .server { SSL_CTX_set_alpn_select_cb(context, TLSStream.alpnCallback, nil) }
  }

  deinit { SSL_CTX_free(context) }

  private func setVersions() {
    let old = options.cipherSuites.filter { !$0.isTLS13 }
    // A list with only TLS 1.3 suites disables TLS 1.2.
    let min = old.isEmpty && !options.cipherSuites.isEmpty ? .v1_3 : options.minVersion
    _ = nt_tls_set_versions(context, min.rawValue, options.maxVersion?.rawValue ?? 0)
    let suites = (old.isEmpty ? Array(CipherSuite.standard) : old).map(\.openSSLName)
    SSL_CTX_set_cipher_list(context, suites.joined(separator: ":"))
    SSL_CTX_set_ciphersuites(context, "TLS_AES_128_GCM_SHA256:TLS_AES_256_GCM_SHA384:TLS_CHACHA20_POLY1305_SHA256")
  }

  // MARK: - Files

  private static var reason: String {
    let code = ERR_peek_last_error()
    return ERR_reason_error_string(code).map { String(cString: $0) } ?? "OpenSSL rejected the file"
  }

  private static func certificates(_ file: TLSFile) throws(TLSFileError) -> [OpaquePointer] {
    let (found, isDamaged) = TLSFile.objects(in: try file.read()) { nt_tls_read_certificate($0) }
    guard !isDamaged, !found.isEmpty else {
      for certificate in found { X509_free(certificate) }
      throw file.error(isDamaged ? "the file contains a malformed certificate" : "no PEM certificate found")
    }
    return found
  }

  /// Loads the endpoint's certificate, which is first in the file, and the intermediates that follow it.
  private func loadCertificate(_ file: TLSFile) throws(TLSFileError) {
    let chain = try TLSPolicy.certificates(file)
    defer { for certificate in chain { X509_free(certificate) } }
    guard SSL_CTX_use_certificate(context, chain[0]) == 1 else { throw file.error(TLSPolicy.reason) }
    for issuer in chain.dropFirst() where nt_tls_add_issuer(context, issuer) == 0 {
      throw file.error(TLSPolicy.reason)
    }
    certificateExpiry = time(nil) + Int(nt_tls_seconds_until(X509_get0_notAfter(chain[0])))
  }

  private func loadKey(_ file: TLSFile) throws(TLSFileError) {
    var text = try file.read()
    defer { text.withUnsafeMutableBytes { OPENSSL_cleanse($0.baseAddress, $0.count) } }
    let (keys, _) = TLSFile.objects(in: text) { nt_tls_read_key($0) }
    defer { for key in keys { EVP_PKEY_free(key) } }
    guard let key = keys.first else {
      throw file.error("no private key found: expected PEM without a password")
    }
    // Check the key against the certificate here. OpenSSL keeps one certificate and key per algorithm, so it would
    // accept a key of another algorithm unchecked.
    if let certificate = SSL_CTX_get0_certificate(context), X509_check_private_key(certificate, key) != 1 {
      throw file.error("tls: private key does not match public key")
    }
    guard SSL_CTX_use_PrivateKey(context, key) == 1 else { throw file.error(TLSPolicy.reason) }
  }

  /// As in Go, every certificate in the file is a trust anchor, even if it is not a root.
  private func loadTrusted(_ file: TLSFile) throws(TLSFileError) {
    let all = try TLSPolicy.certificates(file)
    defer { for certificate in all { X509_free(certificate) } }
    let store = SSL_CTX_get_cert_store(context)
    for certificate in all {
      guard X509_STORE_add_cert(store, certificate) == 1 else { throw file.error(TLSPolicy.reason) }
      if options.side == .server { SSL_CTX_add_client_CA(context, certificate) }
    }
    X509_STORE_set_flags(store, UInt(X509_V_FLAG_PARTIAL_CHAIN))
  }

  /// As in etcd, a serial number on the list is revoked regardless of the list's issuer.
  private static func revoked(_ file: TLSFile) throws(TLSFileError) -> Set<[UInt8]> {
    let text = try file.read()
    var (lists, isDamaged) = TLSFile.objects(in: text) { nt_tls_read_list($0) }
    if lists.isEmpty, !isDamaged {
      var isRead = false
      lists =
        TLSFile.objects(in: text) { memory in
          defer { isRead = true }
          return isRead ? nil : nt_tls_read_plain_list(memory)
        }.found
    }
    defer { for list in lists { X509_CRL_free(list) } }
    guard !isDamaged, !lists.isEmpty else {
      throw file.error("no valid certificate revocation list (CRL) found")
    }
    var serials: Set<[UInt8]> = []
    for list in lists {
      for at in 0..<nt_tls_revoked_count(list) { serials.insert(PeerCertificate.serial(nt_tls_revoked(list, at))) }
    }
    return serials
  }

  // MARK: - Peer verification

  private func verifyPeers() {
    guard options.verifies else { return SSL_CTX_set_verify(context, SSL_VERIFY_NONE, nil) }
    SSL_CTX_set_verify(context, SSL_VERIFY_PEER | SSL_VERIFY_FAIL_IF_NO_PEER_CERT, nil)
    SSL_CTX_set_verify_depth(context, 10)
    SSL_CTX_set_cert_verify_callback(
      context,
      { chain, policy in
        guard let chain, let policy else { return 0 }
        return Unmanaged<TLSPolicy>.fromOpaque(policy).takeUnretainedValue().validate(chain) ? 1 : 0
      }, Unmanaged.passUnretained(self).toOpaque())
  }

  /// Verifies the chain, and then applies the policy's rules. OpenSSL sends the peer the alert for the error set here.
  private func validate(_ chain: OpaquePointer) -> Bool {
    let stream = nt_tls_judged(chain).flatMap(TLSStream.of)
    guard let certificate = X509_STORE_CTX_get0_cert(chain) else { return false }
    guard nt_tls_verify_chain(chain, options.side == .server ? 1 : 0) == 1 else { return false }
    if let name = stream?.serverName, !PeerCertificate.isFor(name, certificate) {
      stream?.rejection =
        "tls: failed to verify certificate: x509: certificate is valid for \(PeerCertificate.names(certificate)), not \(name)"
      X509_STORE_CTX_set_error(chain, X509_V_ERR_HOSTNAME_MISMATCH)
      return false
    }
    guard isAllowed(certificate) else {
      stream?.rejection = "client certificate authentication failed"
      X509_STORE_CTX_set_error(chain, X509_V_ERR_CERT_REJECTED)
      return false
    }
    let serials = (0..<nt_tls_sent_count(chain)).compactMap { nt_tls_sent(chain, $0).map(PeerCertificate.serial) }
    stream?.serials = serials
    guard let ssl = nt_tls_judged(chain), TicketSerials.keep(serials, in: ssl) else { return false }
    guard let serial = firstRevoked(serials) else { return true }
    stream?.rejection = TLSPolicy.text(revoked: serial)
    X509_STORE_CTX_set_error(chain, X509_V_ERR_CERT_REVOKED)
    return false
  }

  private func isAllowed(_ certificate: OpaquePointer) -> Bool {
    if !options.commonNames.isEmpty {
      guard let name = PeerCertificate.commonName(certificate), options.commonNames.contains(name) else { return false }
    }
    return options.hosts.isEmpty || options.hosts.contains { PeerCertificate.isFor($0, certificate) }
  }

  func firstRevoked(_ serials: [[UInt8]]) -> [UInt8]? {
    revoked.isEmpty ? nil : serials.first { revoked.contains($0) }
  }

  static func text(revoked serial: [UInt8]) -> String {
    "transport: certificate serial \(Escapes.hex.text(of: serial)) revoked"
  }

  /// Sets a random session ID context. A ticket is thus valid only under the policy that issued it, so resumption
  /// cannot bypass a changed rule.
  private func setSessionIDContext() {
    var name = [UInt8](repeating: 0, count: 16)
    RAND_bytes(&name, Int32(name.count))
    SSL_CTX_set_session_id_context(context, name, UInt32(name.count))
    SSL_CTX_set_timeout(context, 3_600)
  }
}
