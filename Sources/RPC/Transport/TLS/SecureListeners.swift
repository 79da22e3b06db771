// The listening sockets that use TLS, and their settings.
import NeedletailTLS

/// How a listener's connections are secured.
package struct ListenerSecurity: Sendable {
  package let endpoint: TLSEndpoint
  /// The protocols served, in order of preference.
  package let protocols: [ApplicationProtocol]
  /// The address also serves plaintext connections, which are detected by their first byte.
  package let allowsPlaintext: Bool

  package init(_ endpoint: TLSEndpoint, protocols: [ApplicationProtocol], allowsPlaintext: Bool = false) {
    self.endpoint = endpoint
    self.protocols = protocols
    self.allowsPlaintext = allowsPlaintext
  }
}

/// Sendable: filled before any reactor starts, and only read from then on.
package final class SecureListeners: @unchecked Sendable {
  package let handshakes: HandshakePool
  private var listeners: [(descriptor: Int32, security: ListenerSecurity)] = []
  /// Called for each TLS failure with the endpoint, the peer's address and the reason.
  let report: @Sendable (TLSEndpoint, String, TLSFailure) -> Void

  package init(
    _ handshakes: HandshakePool, report: @escaping @Sendable (TLSEndpoint, String, TLSFailure) -> Void
  ) {
    self.handshakes = handshakes
    self.report = report
  }

  /// Call before the reactors start.
  package func add(_ descriptor: Int32, _ security: ListenerSecurity) { listeners.append((descriptor, security)) }

  /// The distinct endpoints.
  package var endpoints: [TLSEndpoint] {
    listeners.reduce(into: []) { found, listener in
      if !found.contains(where: { $0 === listener.security.endpoint }) { found.append(listener.security.endpoint) }
    }
  }

  /// The listener's 1-based index; 0 for a plaintext listener.
  func number(of descriptor: Int32) -> UInt32 {
    listeners.firstIndex { $0.descriptor == descriptor }.map { UInt32($0 + 1) } ?? 0
  }

  subscript(number: UInt32) -> ListenerSecurity { listeners[Int(number) - 1].security }
}
