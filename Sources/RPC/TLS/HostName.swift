// Matches host names and addresses against a certificate's subject alternative names, as etcd does (Go's crypto/x509).
import Glibc

enum HostName {
  private static let dot = UInt8(ascii: ".")

  /// The 16 bytes of an IP address, with IPv4 mapped into IPv6. Nil for a name.
  static func address(_ host: String) -> [UInt8]? {
    var bytes = [UInt8](repeating: 0, count: 16)
    if inet_pton(AF_INET, host, &bytes) == 1 { return [UInt8](repeating: 0, count: 10) + [255, 255] + bytes[..<4] }
    let bare = host.hasPrefix("[") && host.hasSuffix("]") ? String(host.dropFirst().dropLast()) : host
    return inet_pton(AF_INET6, bare, &bytes) == 1 ? bytes : nil
  }

  /// The name for the SNI extension, which allows neither addresses nor a trailing dot (RFC 6066, section 3).
  static func indication(_ host: String) -> String? {
    let name = host.hasSuffix(".") ? String(host.dropLast()) : host
    return name.isEmpty || address(name) != nil ? nil : name
  }

  /// An address matches only addresses, and a name only names.
  static func matches(_ host: String, anyOf entries: [CertificateHost]) -> Bool {
    if let wanted = address(host) { return entries.contains { $0.isAddress && address($0.text) == wanted } }
    let name = lowercased(host)
    return entries.contains { !$0.isAddress && matches(name, pattern: lowercased($0.text)) }
  }

  /// A wildcard is the whole first label, and stands for exactly one label.
  private static func matches(_ name: [UInt8], pattern: [UInt8]) -> Bool {
    let bare = name.last == dot ? name.dropLast() : name[...]
    guard !bare.isEmpty else { return false }
    if pattern == name || pattern[...] == bare { return true }
    let labels = bare.split(separator: dot, omittingEmptySubsequences: false)
    guard pattern.starts(with: "*.".utf8), labels.allSatisfy(isLabel) else { return false }
    return bare.dropFirst(labels[0].count) == pattern.dropFirst()
  }

  private static func isLabel(_ label: ArraySlice<UInt8>) -> Bool {
    !label.isEmpty && label.first != UInt8(ascii: "-")
      && label.allSatisfy("abcdefghijklmnopqrstuvwxyz0123456789-_".utf8.contains)
  }

  /// ASCII only: Unicode's rules would let other characters match letters.
  private static func lowercased(_ text: String) -> [UInt8] {
    text.utf8.map { (UInt8(ascii: "A")...UInt8(ascii: "Z")).contains($0) ? $0 + 32 : $0 }
  }
}
