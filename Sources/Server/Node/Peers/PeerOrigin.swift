// Checks a connecting member's source address against its certificate, as etcd does. The certificate must have the address, or a
// name that DNS connects with the address.
import NeedletailNames
import NeedletailTLS
import NeedletailSystem

/// Remembers accepted origins: if a lookup outlasts the peer's handshake timeout, the peer's next attempt succeeds. Rejections
/// are not remembered, because DNS records often appear after a member has started.
final class PeerOrigins: Sendable {
  private struct Question: Hashable {
    let address: String
    let hosts: [String]
  }

  private static let lifetime_ns: UInt64 = 60_000_000_000
  private static let countMax = 1_024
  private let acceptedUntil_ns = Guarded<[Question: UInt64]>([:])

  /// Calls `check` unless the origin was accepted recently.
  func objection(
    to hosts: [CertificateHost], of origin: PeerOrigin, check: (PeerOrigin) -> String?
  ) -> String? {
    let question = Question(address: origin.address, hosts: hosts.map(\.text))
    if let until_ns = acceptedUntil_ns.withLock({ $0[question] }), monotonicNanoseconds() < until_ns { return nil }
    if let objection = check(origin) { return objection }
    acceptedUntil_ns.withLock { accepted in
      if accepted.count >= PeerOrigins.countMax { accepted = [:] }
      accepted[question] = monotonicNanoseconds() + PeerOrigins.lifetime_ns
    }
    return nil
  }
}

struct PeerOrigin {
  /// The other end's address as text.
  let address: String
  var namesOfAddress: (String) -> [String] = HostLookup.names(of:)
  var addressesOfName: (String) -> [String] = HostLookup.addresses(of:)

  /// The reason to reject the peer. Nil if the certificate names no hosts or matches this address. DNS lookups may take
  /// seconds.
  func objection(to hosts: [CertificateHost]) -> String? {
    guard !hosts.isEmpty, !hosts.contains(where: { $0.isAddress && $0.text == address }) else { return nil }
    let names = hosts.filter { !$0.isAddress }.map(\.text)
    guard !names.isEmpty else {
      let others = hosts.map(\.text).joined(separator: ", ")
      return "x509: certificate is valid for \(others), not \(address)"
    }
    if isAddress(of: names) { return nil }
    return "tls: \"\(address)\" does not match any of DNSNames [\(names.map { "\"\($0)\"" }.joined(separator: " "))]"
  }

  /// As in etcd, a wildcard matches any number of labels here.
  private func isAddress(of names: [String]) -> Bool {
    for own in namesOfAddress(address) {
      if names.contains(where: { $0.hasPrefix("*.") ? own.hasSuffix($0.dropFirst()) : own == $0 }) { return true }
    }
    return names.contains { !$0.hasPrefix("*.") && addressesOfName($0).contains(address) }
  }
}
