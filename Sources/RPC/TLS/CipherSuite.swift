// Cipher suites by their Go names, which etcd's --cipher-suites accepts.
import CTLS

package struct CipherSuite: Equatable, Sendable {
  /// The name in Go's crypto/tls.
  package let name: String
  let openSSLName: String
  /// TLS 1.3 suites are always enabled, in a fixed order.
  package let isTLS13: Bool

  private init(_ name: String, _ openSSLName: String, isTLS13: Bool = false) {
    self.name = name
    self.openSSLName = openSSLName
    self.isTLS13 = isTLS13
  }

  /// Nil if the name is unknown.
  package init?(named name: String) {
    guard let known = CipherSuite.all.first(where: { $0.name == name }) else { return nil }
    self = known
  }

  /// Whether the linked OpenSSL supports the suite.
  package var isAvailable: Bool {
    guard !isTLS13, let context = nt_tls_context(1) else { return isTLS13 }
    defer {
      SSL_CTX_free(context)
      ERR_clear_error()
    }
    return SSL_CTX_set_cipher_list(context, openSSLName) == 1
  }

  static let standard = all.prefix(6)

  private static let all = [
    CipherSuite("TLS_ECDHE_ECDSA_WITH_AES_128_GCM_SHA256", "ECDHE-ECDSA-AES128-GCM-SHA256"),
    CipherSuite("TLS_ECDHE_RSA_WITH_AES_128_GCM_SHA256", "ECDHE-RSA-AES128-GCM-SHA256"),
    CipherSuite("TLS_ECDHE_ECDSA_WITH_AES_256_GCM_SHA384", "ECDHE-ECDSA-AES256-GCM-SHA384"),
    CipherSuite("TLS_ECDHE_RSA_WITH_AES_256_GCM_SHA384", "ECDHE-RSA-AES256-GCM-SHA384"),
    CipherSuite("TLS_ECDHE_ECDSA_WITH_CHACHA20_POLY1305_SHA256", "ECDHE-ECDSA-CHACHA20-POLY1305"),
    CipherSuite("TLS_ECDHE_RSA_WITH_CHACHA20_POLY1305_SHA256", "ECDHE-RSA-CHACHA20-POLY1305"),
    // The names of the previous two suites in older Go releases.
    CipherSuite("TLS_ECDHE_ECDSA_WITH_CHACHA20_POLY1305", "ECDHE-ECDSA-CHACHA20-POLY1305"),
    CipherSuite("TLS_ECDHE_RSA_WITH_CHACHA20_POLY1305", "ECDHE-RSA-CHACHA20-POLY1305"),
    CipherSuite("TLS_ECDHE_ECDSA_WITH_AES_128_CBC_SHA", "ECDHE-ECDSA-AES128-SHA"),
    CipherSuite("TLS_ECDHE_RSA_WITH_AES_128_CBC_SHA", "ECDHE-RSA-AES128-SHA"),
    CipherSuite("TLS_ECDHE_ECDSA_WITH_AES_256_CBC_SHA", "ECDHE-ECDSA-AES256-SHA"),
    CipherSuite("TLS_ECDHE_RSA_WITH_AES_256_CBC_SHA", "ECDHE-RSA-AES256-SHA"),
    CipherSuite("TLS_ECDHE_ECDSA_WITH_AES_128_CBC_SHA256", "ECDHE-ECDSA-AES128-SHA256"),
    CipherSuite("TLS_ECDHE_RSA_WITH_AES_128_CBC_SHA256", "ECDHE-RSA-AES128-SHA256"),
    CipherSuite("TLS_RSA_WITH_AES_128_GCM_SHA256", "AES128-GCM-SHA256"),
    CipherSuite("TLS_RSA_WITH_AES_256_GCM_SHA384", "AES256-GCM-SHA384"),
    CipherSuite("TLS_RSA_WITH_AES_128_CBC_SHA", "AES128-SHA"),
    CipherSuite("TLS_RSA_WITH_AES_256_CBC_SHA", "AES256-SHA"),
    CipherSuite("TLS_RSA_WITH_AES_128_CBC_SHA256", "AES128-SHA256"),
    CipherSuite("TLS_RSA_WITH_3DES_EDE_CBC_SHA", "DES-CBC3-SHA"),
    CipherSuite("TLS_ECDHE_RSA_WITH_3DES_EDE_CBC_SHA", "ECDHE-RSA-DES-CBC3-SHA"),
    CipherSuite("TLS_RSA_WITH_RC4_128_SHA", "RC4-SHA"),
    CipherSuite("TLS_ECDHE_ECDSA_WITH_RC4_128_SHA", "ECDHE-ECDSA-RC4-SHA"),
    CipherSuite("TLS_ECDHE_RSA_WITH_RC4_128_SHA", "ECDHE-RSA-RC4-SHA"),
    CipherSuite("TLS_AES_128_GCM_SHA256", "TLS_AES_128_GCM_SHA256", isTLS13: true),
    CipherSuite("TLS_AES_256_GCM_SHA384", "TLS_AES_256_GCM_SHA384", isTLS13: true),
    CipherSuite("TLS_CHACHA20_POLY1305_SHA256", "TLS_CHACHA20_POLY1305_SHA256", isTLS13: true),
  ]
}
