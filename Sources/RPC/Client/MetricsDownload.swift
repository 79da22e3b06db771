// Fetches a server's /metrics endpoint with one HTTP/1.1 request to the client port.

import Glibc
import NeedletailMessages

package enum MetricsDownload {
  private static let limit = 16 << 20
  private static var request: UnsafeRawBufferPointer {
    .init("GET /metrics HTTP/1.1\r\nHost: needletail\r\nConnection: close\r\n\r\n")
  }

  /// Returns the whole HTTP response, including the status line and headers.
  package static func page(of endpoint: Endpoint, timeout_ms: Int32 = 5_000) throws(ClientError) -> String {
    let addresses = try SocketAddress.resolve(endpoint)
    var page = OutBuffer()
    defer { page.free() }
    do {
      let socket = try Socket.connect(toAnyOf: addresses, timeout_ms: timeout_ms)
      defer { socket.close() }
      if let security = endpoint.security {
        guard var secure = SecureSocket(security, endpoint, protocols: ["http/1.1"]) else {
          throw SecureSocketError.tls("out of memory for TLS")
        }
        defer { secure.free() }
        try exchange(socket, through: &secure, timeout_ms, into: &page)
      } else {
        try exchange(socket, timeout_ms, into: &page)
      }
    } catch {
      switch error as? SecureSocketError ?? .system(error as? SystemError ?? SystemError(code: EIO)) {
      case .system(let error): throw .unreachable("\(endpoint): \(ClientError.systemText(error.code))")
      case .tls(let why): throw .unreachable("\(endpoint): \(why)")
      }
    }
    return String(decoding: page.bytes, as: UTF8.self)
  }

  private static func exchange(
    _ socket: Socket, through secure: inout SecureSocket, _ timeout_ms: Int32, into page: inout OutBuffer
  ) throws {
    while try secure.performHandshake(socket, &page) == .unfinished {
      try socket.wait(for: secure.isSent ? POLLIN : POLLIN | POLLOUT, timeout_ms: timeout_ms)
    }
    guard secure.write(request) else { throw SecureSocketError.tls("the TLS session failed") }
    while try !secure.send(socket) { try socket.wait(for: POLLOUT, timeout_ms: timeout_ms) }
    while page.count < limit, case let arrival = try secure.receive(socket, &page), arrival != .end {
      if arrival == .nothing { try socket.wait(for: POLLIN, timeout_ms: timeout_ms) }
    }
  }

  private static func exchange(_ socket: Socket, _ timeout_ms: Int32, into page: inout OutBuffer) throws {
    var rest = request
    while !rest.isEmpty {
      try socket.wait(for: POLLOUT, timeout_ms: timeout_ms)
      rest = rest.after(try socket.send(rest))
    }
    while page.count < limit {
      try socket.wait(for: POLLIN, timeout_ms: timeout_ms)
      let count = try socket.receive(into: .init(start: page.reserve(64 << 10), count: 64 << 10))
      if count == 0 { return }
      page.advance(count ?? 0)
    }
  }
}
