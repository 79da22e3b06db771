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

  /// The paths after the version prefix. A search is cheaper than a hash, because the usual calls come first.
  private static let table = RPC.allCases.flatMap { rpc in
    rpc.row.paths.compactMap { path in GatewayRoute(rpc).map { (path: Array(path.utf8), route: $0) } }
  }

  enum Found {
    case route(GatewayRoute)
    case nothing
  }

  /// Nil if the path has no gateway prefix. The older prefixes have the same calls.
  static func find(_ path: UnsafeRawBufferPointer) -> Found? {
    guard path.hasPrefix("/v3/") || path.hasPrefix("/v3beta/") || path.hasPrefix("/v3alpha/"),
      let end = path.find("/", from: 1)
    else { return nil }
    let name = path.after(end + 1)
    let index = table.indices.first { table[$0].path.count == name.count && table[$0].path.withBytes(name.hasPrefix) }
    return index.map { .route(table[$0].route) } ?? .nothing
  }
}
