// The configuration of a TLS endpoint: its files, and the rules for verifying peers.
import CTLS

package enum TLSVersion: Int32, Sendable, Comparable {
  case v1_2 = 0x0303
  case v1_3 = 0x0304

  package static func < (a: TLSVersion, b: TLSVersion) -> Bool { a.rawValue < b.rawValue }
}

package struct TLSOptions: Sendable {
  package enum Side: Sendable {
    /// Accepts connections.
    case server
    /// Initiates connections.
    case client
  }

  package var side: Side
  package var certificate: TLSFile?
  package var key: TLSFile?
  /// The CAs that sign peer certificates. Without it, a client uses the system's CAs.
  package var trusted: TLSFile?
  /// The certificate revocation list.
  package var revoked: TLSFile?
  /// The peer must present a certificate that passes verification.
  package var verifies: Bool
  /// The allowed common names of the peer. Empty allows all.
  package var commonNames: [String] = []
  /// The peer's certificate must be valid for one of these hosts. Empty allows all.
  package var hosts: [String] = []
  /// The TLS 1.2 suites in order of preference. Empty selects the defaults.
  package var cipherSuites: [CipherSuite] = []
  package var minVersion = TLSVersion.v1_2
  package var maxVersion: TLSVersion?

  /// By default, a client verifies its peer and a server does not.
  package init(_ side: Side) {
    self.side = side
    verifies = side == .client
  }

  var files: [TLSFile] { [certificate, key, trusted, revoked].compactMap { $0 } }
}
