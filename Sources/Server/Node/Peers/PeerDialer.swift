// Dials other members. The name lookup, the connect and the TLS handshake can each take seconds, so every attempt runs
// on its own short-lived thread.
import NeedletailMember
import NeedletailTLS
import NeedletailSystem
import NeedletailTransport

enum PeerDialer {
  private static let patience_ms: Int32 = 3_000

  /// Calls `done` with the connection or an error: on the new thread, or at once if no thread can be started.
  static func dial(
    _ url: String, _ security: PeerSecurity?,
    _ done: @escaping @Sendable (Result<PeerConnection, PeerError>) -> Void
  ) {
    do {
      let thread = try Thread("peer-dial") {
        do throws(PeerError) { done(.success(try connect(url, security))) } catch { done(.failure(error)) }
      }
      thread.detach()
    } catch {
      done(.failure(PeerError("\(error)")))
    }
  }

  static func connect(_ url: String, _ security: PeerSecurity?) throws(PeerError) -> PeerConnection {
    guard let place = ListenURL(url) else {
      throw PeerError("invalid peer URL \(url): expected http://host:port, https://host:port or unix://path")
    }
    guard place.mode == .tls else { return PeerConnection(try connect(to: place.address, url)) }
    guard let security else {
      throw PeerError(
        "\(url): peer TLS is not configured on this member: set --peer-cert-file, --peer-key-file and "
          + "--peer-trusted-ca-file")
    }
    let connection = PeerConnection(try connect(to: place.address, url))
    do { connection.cipher = try security.greet(connection.descriptor, serverName(place.address)) } catch {
      throw PeerError("connect to \(url): \(error)")
    }
    return connection
  }

  /// The host that the peer's certificate must be for. etcd names socket files host:port; other paths stand for localhost.
  static func serverName(_ address: ListenAddress) -> String {
    switch address {
    case .tcp(let host, _): return host
    case .unix(let path):
      guard case .tcp(let host, _)? = ListenAddress("http://" + path), !host.isEmpty else { return "localhost" }
      return host
    }
  }

  private static func connect(to address: ListenAddress, _ url: String) throws(PeerError) -> Int32 {
    do throws(SystemError) {
      let addresses =
        switch address {
        case .tcp(let host, let port): try SocketAddress.resolve(host, port: port)
        case .unix(let path): [SocketAddress(unixPath: path)]
        }
      return try Socket.connect(toAnyOf: addresses, timeout_ms: patience_ms).descriptor
    } catch { throw PeerError("connect to \(url): \(error)") }
  }
}
