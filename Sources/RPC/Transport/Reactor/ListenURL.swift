// A listen URL from a flag: an address and its security mode. http and unix are plaintext; https and unixs use TLS.

package struct ListenURL: Equatable, Sendable {
  package enum Mode: Sendable {
    case plain
    case tls
    /// The address was given both with and without TLS.
    case both
  }

  package let address: ListenAddress
  package var mode: Mode

  package init(_ address: ListenAddress, _ mode: Mode = .plain) {
    self.address = address
    self.mode = mode
  }

  /// Nil if the text is not a valid listen URL.
  package init?(_ text: String) {
    for (scheme, plain) in [("https://", "http://"), ("unixs:", "unix:")] where text.hasPrefix(scheme) {
      guard let address = ListenAddress(plain + text.dropFirst(scheme.count)) else { return nil }
      self.init(address, .tls)
      return
    }
    guard let address = ListenAddress(text) else { return nil }
    self.init(address)
  }

  /// The URLs with their original schemes.
  package var texts: [String] {
    let plain = address.description
    let colon = plain.firstIndex(of: ":") ?? plain.endIndex
    let secure = plain[..<colon] + "s" + plain[colon...]
    return switch mode {
    case .plain: [plain]
    case .tls: [String(secure)]
    case .both: [plain, String(secure)]
    }
  }
}
