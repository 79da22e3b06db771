// The paths of the JSON gateway and what stands behind each: etcd's, as the table of calls has them.
import NeedletailMessages

struct GatewayRoute: Sendable {
  enum Style: Sendable {
    case unary
    /// Messages both ways, until the client has sent its last and all are answered; of a watch or an observer, who
    /// sends one, until the client goes; of a snapshot until its end.
    case stream
  }

  let rpc: RPC
  let request: MessageShape
  let answer: MessageShape
  let style: Style

  private init?(_ rpc: RPC) {
    let (table, row) = (MessageTable.services, rpc.row)
    guard let request = table.message(row.request), let answer = table.message(row.answer) else { return nil }
    self.rpc = rpc
    self.request = request
    self.answer = answer
    style = row.form == .unary ? .unary : .stream
  }

  /// By the path behind the version.
  private static let table: [String: GatewayRoute] = {
    var table: [String: GatewayRoute] = [:]
    for rpc in RPC.allCases { for path in rpc.row.paths { table[path] = GatewayRoute(rpc) } }
    return table
  }()

  enum Found {
    case route(GatewayRoute)
    case nothing
  }

  /// Nil where the path is not the gateway's at all. The older versions have the same calls.
  static func find(_ path: UnsafeRawBufferPointer) -> Found? {
    for prefix in ["/v3/", "/v3beta/", "/v3alpha/"] where path.starts(with: prefix.utf8) {
      let name = String(decoding: path.dropFirst(prefix.utf8.count), as: UTF8.self)
      return table[name].map(Found.route) ?? .nothing
    }
    return nil
  }
}
