// The routes of the JSON gateway. The paths are etcd's, and come from the RPC table.
import NeedletailMessages

struct GatewayRoute: Sendable {
  enum Style: Sendable {
    case unary
    /// A streaming call. It ends when the client has finished sending and every message has its response. A watch or an
    /// observer instead ends when the client disconnects, and a snapshot when it is complete.
    case stream
  }

  let rpc: RPC
  let request: MessageDescriptor
  let response: MessageDescriptor
  let style: Style

  var takesOneRequest: Bool { rpc.row.form != .bidiStream }

  private init?(_ rpc: RPC) {
    let (table, row) = (MessageTable.services, rpc.row)
    guard let request = table.message(row.request), let response = table.message(row.response) else { return nil }
    self.rpc = rpc
    self.request = request
    self.response = response
    style = row.form == .unary ? .unary : .stream
  }

  /// Keyed by the path after the version prefix.
  private static let table: [String: GatewayRoute] = {
    var table: [String: GatewayRoute] = [:]
    for rpc in RPC.allCases { for path in rpc.row.paths { table[path] = GatewayRoute(rpc) } }
    return table
  }()

  enum Found {
    case route(GatewayRoute)
    case nothing
  }

  /// Nil if the path has no gateway prefix. The older prefixes have the same calls.
  static func find(_ path: UnsafeRawBufferPointer) -> Found? {
    for prefix in ["/v3/", "/v3beta/", "/v3alpha/"] where path.starts(with: prefix.utf8) {
      let name = String(decoding: path.dropFirst(prefix.utf8.count), as: UTF8.self)
      return table[name].map(Found.route) ?? .nothing
    }
    return nil
  }
}
