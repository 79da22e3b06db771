// Cipher suites by the names that Go has for them, as etcd's --cipher-suites takes them.
import CTLS

package struct CipherSuite: Equatable, Sendable {
  /// Go's.
  package let name: String
  let nameOfOpenSSL: String
  /// Suites of TLS 1.3 are always there, and in an order of their own.
  package let isOfTLS13: Bool

  private init(_ name: String, _ nameOfOpenSSL: String, isOfTLS13: Bool = false) {
    self.name = name
    self.nameOfOpenSSL = nameOfOpenSSL
    self.isOfTLS13 = isOfTLS13
  }

  /// Nil where no suite has the name.
  package init?(named name: String) {
    guard let known = CipherSuite.all.first(where: { $0.name == name }) else { return nil }
    self = known
  }

  /// Whether this OpenSSL has it.
  package var isAvailable: Bool {
    guard !isOfTLS13, let context = nt_tls_context(1) else { return isOfTLS13 }
    defer {
      SSL_CTX_free(context)
      ERR_clear_error()
    }
    return SSL_CTX_set_cipher_list(context, nameOfOpenSSL) == 1
  }

  static let standard = all.prefix(6)

  private static let all = [
    CipherSuite("TLS_ECDHE_ECDSA_WITH_AES_128_GCM_SHA256", "ECDHE-ECDSA-AES128-GCM-SHA256"),
    CipherSuite("TLS_ECDHE_RSA_WITH_AES_128_GCM_SHA256", "ECDHE-RSA-AES128-GCM-SHA256"),
    CipherSuite("TLS_ECDHE_ECDSA_WITH_AES_256_GCM_SHA384", "ECDHE-ECDSA-AES256-GCM-SHA384"),
    CipherSuite("TLS_ECDHE_RSA_WITH_AES_256_GCM_SHA384", "ECDHE-RSA-AES256-GCM-SHA384"),
    CipherSuite("TLS_ECDHE_ECDSA_WITH_CHACHA20_POLY1305_SHA256", "ECDHE-ECDSA-CHACHA20-POLY1305"),
    CipherSuite("TLS_ECDHE_RSA_WITH_CHACHA20_POLY1305_SHA256", "ECDHE-RSA-CHACHA20-POLY1305"),
    // Their names in older releases of Go.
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
    CipherSuite("TLS_AES_128_GCM_SHA256", "TLS_AES_128_GCM_SHA256", isOfTLS13: true),
    CipherSuite("TLS_AES_256_GCM_SHA384", "TLS_AES_256_GCM_SHA384", isOfTLS13: true),
    CipherSuite("TLS_CHACHA20_POLY1305_SHA256", "TLS_CHACHA20_POLY1305_SHA256", isOfTLS13: true),
  ]
}
