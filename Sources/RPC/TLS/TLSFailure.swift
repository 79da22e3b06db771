// TLS handshake and connection errors. They use the texts of Go's library, which operators and scripts know from etcd's
// log.
import CTLS

package struct TLSFailure: Error, Equatable, Sendable, CustomStringConvertible {
  package let description: String

  package init(_ description: String) { self.description = description }

  /// Builds the failure from this thread's OpenSSL error queue, and clears the queue. Call it after every failure, or
  /// leftover errors would be attributed to the next call.
  static func fromErrorQueue(_ ssl: OpaquePointer) -> TLSFailure {
    var text: String?
    var verdict: String?
    while true {
      let code = ERR_get_error()
      guard code != 0 else { break }
      let reason = ERR_GET_REASON(code)
      if ERR_GET_LIB(code) == ERR_LIB_SSL {
        if reason > alerts { return drained("remote error: tls: " + alert(reason - alerts)) }
        if reason == SSL_R_CERTIFICATE_VERIFY_FAILED { verdict = TLSFailure.verdict(ssl) }
        text = text ?? known[reason]
      }
      text = text ?? ERR_reason_error_string(code).map { "tls: " + String(cString: $0) }
    }
    return TLSFailure(verdict ?? text ?? "tls: connection lost")
  }

  private static func drained(_ text: String) -> TLSFailure {
    ERR_clear_error()
    return TLSFailure(text)
  }

  private static let alerts: Int32 = 1_000

  private static func alert(_ number: Int32) -> String {
    switch number {
    case 10: "unexpected message"
    case 20: "bad record MAC"
    case 40: "handshake failure"
    case 42: "bad certificate"
    case 43: "unsupported certificate"
    case 44: "revoked certificate"
    case 45: "expired certificate"
    case 46: "unknown certificate"
    case 47: "illegal parameter"
    case 48: "unknown certificate authority"
    case 49: "access denied"
    case 50: "error decoding message"
    case 51: "error decrypting message"
    case 70: "protocol version not supported"
    case 71: "insufficient security level"
    case 80: "internal error"
    case 90: "user canceled"
    case 112: "unrecognized name"
    case 116: "certificate required"
    case 120: "no application protocol"
    default: "alert(\(number))"
    }
  }

  private static let known: [Int32: String] = [
    SSL_R_PEER_DID_NOT_RETURN_A_CERTIFICATE: "tls: client didn't provide a certificate",
    SSL_R_NO_SHARED_CIPHER: "tls: no cipher suite supported by both client and server",
    SSL_R_UNSUPPORTED_PROTOCOL: "tls: client offered only unsupported versions",
    SSL_R_VERSION_TOO_LOW: "tls: client offered only unsupported versions",
    SSL_R_WRONG_VERSION_NUMBER: "tls: first record does not look like a TLS handshake",
    SSL_R_HTTP_REQUEST: "tls: first record does not look like a TLS handshake",
  ]

  /// Why the peer's certificate was rejected.
  private static func verdict(_ ssl: OpaquePointer) -> String {
    if let rejection = TLSStream.of(ssl)?.rejection { return rejection }
    let code = Int32(clamping: SSL_get_verify_result(ssl))
    let text =
      switch code {
      case X509_V_ERR_UNABLE_TO_GET_ISSUER_CERT, X509_V_ERR_UNABLE_TO_GET_ISSUER_CERT_LOCALLY,
        X509_V_ERR_SELF_SIGNED_CERT_IN_CHAIN, X509_V_ERR_DEPTH_ZERO_SELF_SIGNED_CERT,
        X509_V_ERR_UNABLE_TO_VERIFY_LEAF_SIGNATURE, X509_V_ERR_CERT_SIGNATURE_FAILURE:
        "certificate signed by unknown authority"
      case X509_V_ERR_CERT_HAS_EXPIRED, X509_V_ERR_CERT_NOT_YET_VALID:
        "certificate has expired or is not yet valid"
      case X509_V_ERR_INVALID_PURPOSE: "certificate specifies an incompatible key usage"
      default: String(cString: X509_verify_cert_error_string(Int(code)))
      }
    return "tls: failed to verify certificate: x509: \(text)"
  }
}
