// How a client reaches a server, and the blocking requests that are not measured.
import Foundation
import NeedletailTLS
import NeedletailTransport

/// A user as etcdctl's `--user` takes it. Printing it never shows the password.
package struct Credentials: Sendable, CustomStringConvertible {
  package let name: String
  private(set) var password: String?

  /// `name` or `name:password`.
  package init(_ text: String) {
    let parts = text.split(separator: ":", maxSplits: 1, omittingEmptySubsequences: false).map(String.init)
    (name, password) = (parts[0], parts.dropFirst().first)
  }

  package var description: String { name }

  /// Takes a missing password from the environment or the terminal.
  package func completed() throws -> Credentials {
    var user = self
    user.password = password ?? ProcessInfo.processInfo.environment["ETCDCTL_PASSWORD"]
    if user.password == nil, isatty(STDIN_FILENO) == 1 {
      user.password = getpass("Password of \(name): ").map { String(cString: $0) }
    }
    guard user.password != nil else {
      throw BenchError("user '\(name)' has no password: set ETCDCTL_PASSWORD, or give the user as \(name):PASSWORD")
    }
    return user
  }
}

package struct ServerAccess: Sendable {
  package var name: ServerName
  /// Connections are assigned to these round-robin.
  var addresses: [Address]
  /// Tried when a connection is lost.
  var fallbacks: [Address] = []
  package var tls: TLSPolicy?
  var isSerializable = false
  package var user: Credentials?
  var token: String?
  /// The longest simulated round trip between the members, in nanoseconds.
  var roundTrip: UInt64 = 0
  /// The data directory of a replica whose store the measured gets read without a socket.
  var localDirectory: String?

  /// Returns a copy with a new token, because tokens expire in a long run. Redis authenticates each connection instead.
  func authenticated() throws -> ServerAccess {
    guard let user, !name.isRedis else { return self }
    var access = self
    access.token = nil
    do {
      let response = try access.call(.authenticate, protobuf(1, user.name) + protobuf(2, user.password ?? ""))
      access.token = try response.withUnsafeBytes { try AuthenticateResponse($0) }.token
    } catch {
      throw BenchError("cannot authenticate as \(user.name): \(error)")
    }
    return access
  }

  /// One request to the first address; returns the response's message.
  @discardableResult
  func call(_ rpc: RPC, _ request: [UInt8] = [], timeoutSeconds: Int32 = 10) throws -> [UInt8] {
    func over<Wire: ProtobufWire>(_ connection: ServerConnection<Wire>) throws -> [UInt8] {
      connection.wire.write(rpc, request, slot: 0, to: &connection.channel.output)
      while true {
        try connection.channel.expectMore(timeoutSeconds: timeoutSeconds)
        guard let response = try connection.nextResponse() else { continue }
        guard response.status == 0 else { throw response.failure }
        return Array(response.body)
      }
    }
    // The native protocol sends a snapshot in many calls; gRPC streams it in one.
    if name.protocolName == "native", rpc != .snapshot {
      let connection = try ServerConnection<NativeWire>(self, addresses[0], depth: 1)
      return try over(connection)
    }
    let connection = try ServerConnection<GRPCWire>(self, addresses[0], depth: 1)
    connection.wire.discardsMessages = rpc == .snapshot
    return try over(connection)
  }

  /// The response to an HTTP GET, headers included.
  func page(_ path: String) throws -> String {
    let channel = try Channel(addresses[0], tls: tls, alpn: [ApplicationProtocol.http1.rawValue])
    // HTTP/1.0, so that the body is not chunked.
    channel.output.append("GET \(path) HTTP/1.0\r\nHost: \(addresses[0])\r\nConnection: close\r\n\r\n")
    while try channel.exchange() {}
    return String(decoding: channel.unparsed, as: UTF8.self)
  }
}

/// A length-delimited Protobuf field.
func protobuf(_ field: UInt8, _ bytes: [UInt8]) -> [UInt8] { protobuf(tag: field << 3 | 2, bytes.count) + bytes }
func protobuf(_ field: UInt8, _ text: String) -> [UInt8] { protobuf(field, Array(text.utf8)) }
func protobuf(_ field: UInt8, number: Int) -> [UInt8] { protobuf(tag: field << 3, number) }

private func protobuf(tag: UInt8, _ number: Int) -> [UInt8] {
  [UInt8](unsafeUninitializedCapacity: 11) { buffer, count in
    guard var writer = buffer.baseAddress.map({ RequestWriter($0) }) else { return }
    writer.append(tag)
    writer.append(varint: number)
    count = writer.count
  }
}
