// Extracts the certificate fields that verification needs.
import CTLS

/// A DNS name or IP address for which a certificate is valid.
package struct CertificateHost: Equatable, Sendable {
  package let text: String
  package let isAddress: Bool

  package init(_ text: String, isAddress: Bool = false) {
    self.text = text
    self.isAddress = isAddress
  }
}

enum PeerCertificate {
  /// The subject's last common name, as in Go. Nil if it is absent, empty, over 255 bytes, not UTF-8 or contains NUL.
  static func commonName(_ certificate: OpaquePointer) -> String? {
    let subject = X509_get_subject_name(certificate)
    var last: Int32 = -1
    while true {
      let next = X509_NAME_get_index_by_NID(subject, NID_commonName, last)
      guard next >= 0 else { break }
      last = next
    }
    guard last >= 0, let entry = X509_NAME_get_entry(subject, last) else { return nil }
    var text: UnsafeMutablePointer<UInt8>?
    let count = ASN1_STRING_to_UTF8(&text, X509_NAME_ENTRY_get_data(entry))
    ERR_clear_error()
    guard let text else { return nil }
    defer { CRYPTO_free(text, nil, 0) }
    let bytes = UnsafeBufferPointer(start: text, count: Int(max(0, count)))
    guard !bytes.isEmpty, bytes.count <= 255, !bytes.contains(0) else { return nil }
    return String(validating: bytes, as: UTF8.self)
  }

  /// Whether the certificate is valid for the host, which is a name or an address. The common name is ignored.
  static func isFor(_ host: String, _ certificate: OpaquePointer) -> Bool {
    defer { ERR_clear_error() }
    return HostName.matches(host, anyOf: hosts(certificate))
  }

  static func serial(_ number: UnsafePointer<ASN1_INTEGER>?) -> [UInt8] {
    guard let number, let bytes = ASN1_STRING_get0_data(number) else { return [] }
    let all = UnsafeBufferPointer(start: bytes, count: Int(max(0, ASN1_STRING_length(number))))
    return Array(all.drop { $0 == 0 })
  }

  static func serial(of certificate: OpaquePointer) -> [UInt8] { serial(X509_get0_serialNumber(certificate)) }

  static func hosts(_ certificate: OpaquePointer) -> [CertificateHost] {
    // The buffer can hold all hosts, because the certificates that a peer sends are no larger than 32 KiB.
    var text = [CChar](repeating: 0, count: 32 << 10)
    let count = Int(nt_tls_hosts(certificate, &text, Int32(text.count)))
    return text[..<count].split(separator: 0).map { part in
      let host = String(decoding: part.dropFirst().map { UInt8(bitPattern: $0) }, as: UTF8.self)
      return CertificateHost(host, isAddress: part.first == CChar(UInt8(ascii: "@")))
    }
  }

  /// Up to 32 of the certificate's hosts, separated by commas.
  static func names(_ certificate: OpaquePointer) -> String {
    hosts(certificate).prefix(32).map(\.text).joined(separator: ", ")
  }
}
