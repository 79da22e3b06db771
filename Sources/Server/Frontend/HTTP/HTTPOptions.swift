// The configuration of the HTTP frontend: allowed origins and hosts, and the roles of the listeners.
import NeedletailTransport

package struct HTTPOptions: Sendable {
  package var browsers = BrowserPolicy()
  /// Whether /metrics has a histogram of handling times for each method.
  package var showsHandlingTimes = true
  /// False: the paths of the JSON gateway return 404.
  package var servesGateway = true
  package var roles = ListenerRoles()
  /// The limit on concurrent gateway calls; nil for no limit.
  package var places: GatewayPermits?

  package init() {}
}

/// The roles of the listeners that serve only some protocols, by port or socket path.
package struct ListenerRoles: Sendable {
  package enum Role: Sendable {
    case everything
    /// gRPC and the native protocol only, because another listener serves HTTP.
    case calls
    /// HTTP/1.x only.
    case http
    /// Metrics and health only.
    case metrics
  }

  private var ports: [Int32: Role] = [:]
  private var paths: [String: Role] = [:]
  /// The role of all other listeners.
  private var other = Role.everything

  package init(http: [ListenAddress] = [], metrics: [ListenAddress] = []) {
    if !http.isEmpty { other = .calls }
    add(http, .http)
    add(metrics, .metrics)
  }

  private mutating func add(_ addresses: [ListenAddress], _ role: Role) {
    for address in addresses {
      switch address {
      case .tcp(_, let port): ports[Int32(port)] = role
      case .unix(let path): paths[path] = role
      }
    }
  }

  /// The role of the connection's listener. Makes system calls only if some listener has a special role.
  func role(of connection: ConnectionPointer) -> Role {
    if ports.isEmpty && paths.isEmpty { return other }
    if let role = ports[connection.pointee.localPort] { return role }
    if !paths.isEmpty, let role = paths[connection.pointee.localPath] { return role }
    return other
  }
}
