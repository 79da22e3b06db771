// Fetches a server's /metrics endpoint with one HTTP/1.1 request to the client port.

import Glibc
import NeedletailMessages

package enum MetricsDownload {
  private static let limit = 16 << 20
  private static let request = Array("GET /metrics HTTP/1.1\r\nHost: needletail\r\nConnection: close\r\n\r\n".utf8)

  /// Returns the whole HTTP response, including the status line and headers.
  package static func page(of endpoint: Endpoint, timeout_ms: Int32 = 5_000) throws(ClientError) -> String {
    var last = ClientError.unreachable("\(endpoint): no address")
    for address in try SocketAddress.resolve(endpoint) {
      do throws(SecureSocketError) {
        let socket = try system { () throws(SystemError) in try connect(to: address, timeout_ms) }
        defer { socket.close() }
        guard let security = endpoint.security else {
          return try system { () throws(SystemError) in try exchange(socket, timeout_ms) }
        }
        guard var secure = SecureSocket(security, endpoint, protocols: ["http/1.1"]) else {
          throw .tls("out of memory for TLS")
        }
        defer { secure.free() }
        return try exchange(socket, through: &secure, timeout_ms)
      } catch {
        switch error {
        case .system(let error): last = .unreachable("\(endpoint): \(ClientError.systemText(error.code))")
        case .tls(let why): last = .unreachable("\(endpoint): \(why)")
        }
      }
    }
    throw last
  }

  private static func connect(to address: SocketAddress, _ timeout_ms: Int32) throws(SystemError) -> Socket {
    let socket = try Socket.connect(to: address)
    do throws(SystemError) {
      try wait(socket, POLLOUT, timeout_ms)
      let code = socket.pendingError()
      guard code == 0 else { throw SystemError(code: code) }
    } catch {
      socket.close()
      throw error
    }
    return socket
  }

  private static func exchange(
    _ socket: Socket, through secure: inout SecureSocket, _ timeout_ms: Int32
  ) throws(SecureSocketError) -> String {
    var page = OutBuffer()
    defer { page.free() }
    while try secure.performHandshake(socket, &page) == .unfinished {
      let events = secure.isSent ? POLLIN : POLLIN | POLLOUT
      try system { () throws(SystemError) in try wait(socket, events, timeout_ms) }
    }
    guard request.withUnsafeBytes({ secure.write($0) }) else { throw .tls("the TLS session failed") }
    try system { () throws(SystemError) in
      while try !secure.send(socket) { try wait(socket, POLLOUT, timeout_ms) }
    }
    while page.count < limit {
      let arrival = try secure.receive(socket, &page)
      if arrival == .end { break }
      if arrival == .nothing { try system { () throws(SystemError) in try wait(socket, POLLIN, timeout_ms) } }
    }
    return String(decoding: page.bytes, as: UTF8.self)
  }

  private static func system<R>(_ body: () throws(SystemError) -> R) throws(SecureSocketError) -> R {
    do { return try body() } catch { throw .system(error) }
  }

  private static func exchange(_ socket: Socket, _ timeout_ms: Int32) throws(SystemError) -> String {
    var sent = 0
    while sent < request.count {
      var failure: SystemError?
      request.withUnsafeBytes { bytes in
        do throws(SystemError) {
          sent += try socket.send(UnsafeRawBufferPointer(rebasing: bytes[sent...]))
        } catch { failure = error }
      }
      if let failure { throw failure }
      if sent < request.count { try wait(socket, POLLOUT, timeout_ms) }
    }
    var page: [UInt8] = []
    let room = UnsafeMutableRawBufferPointer.allocate(byteCount: 64 << 10, alignment: 16)
    defer { room.deallocate() }
    while page.count < limit {
      guard let count = try socket.receive(into: room) else {
        try wait(socket, POLLIN, timeout_ms)
        continue
      }
      if count == 0 { break }
      page += room[..<count]
    }
    return String(decoding: page, as: UTF8.self)
  }

  private static func wait(_ socket: Socket, _ events: Int32, _ timeout_ms: Int32) throws(SystemError) {
    var entry = pollfd(fd: socket.descriptor, events: Int16(events), revents: 0)
    while true {
      let ready = poll(&entry, 1, timeout_ms)
      if ready > 0 { return }
      if ready == 0 { throw SystemError(code: ETIMEDOUT) }
      if errno != EINTR { throw SystemError(code: errno) }
    }
  }
}
