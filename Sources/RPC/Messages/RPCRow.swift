// The names of each RPC in the table (Generated/RPC.swift), for routes, labels and logs.

package struct RPCRow: Sendable {
  /// The RPC's type, as etcd's metrics label it.
  package enum Form: String, Sendable {
    case unary
    case serverStream = "server_stream"
    case bidiStream = "bidi_stream"
  }

  /// gRPC's names. The service name includes its package, and the message names do not.
  package let service: String
  package let name: String
  package let request: String
  package let response: String
  package let form: Form
  /// The JSON gateway's paths, without the version prefix.
  package let paths: [String]

  init(
    _ service: String, _ name: String, _ request: String, _ response: String, _ form: Form, _ paths: [String] = []
  ) {
    self.service = service
    self.name = name
    self.request = request
    self.response = response
    self.form = form
    self.paths = paths
  }
}

extension RPC {
  package var row: RPCRow { RPC.rows[Int(rawValue)] }
  /// gRPC's names, as metrics and logs show them.
  package var service: String { row.service }
  package var name: String { row.name }
  package var grpcType: String { row.form.rawValue }
  /// gRPC's path.
  package var path: String { "/\(service)/\(name)" }
}

/// The permission that an RPC requires when authentication is enabled.
package enum RPCAccess: Sendable {
  /// None: any client may call it.
  case nobody
  /// Any authenticated user.
  case user
  /// A user with the root role.
  case root
  /// Depends on the request's content.
  case request
}

/// How a read replica handles an RPC.
package enum ReplicaHandling: Sendable {
  case local
  /// The upstream executes it. A read-only transaction is local nevertheless.
  case forwarded
  case rejected
}
