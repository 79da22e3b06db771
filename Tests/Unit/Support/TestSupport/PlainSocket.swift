import Glibc

package struct SocketError: Error {
  package let what: String
  package let code: Int32

  package init(what: String, code: Int32) {
    self.what = what
    self.code = code
  }
}

/// A blocking socket with a time limit on everything, connected to a server of the test's own.
package final class PlainSocket: Sendable {
  package let descriptor: Int32

  /// To a port of this machine.
  package convenience init(_ port: UInt16) throws {
    var address = sockaddr_in()
    address.sin_family = sa_family_t(AF_INET)
    address.sin_port = port.bigEndian
    address.sin_addr.s_addr = UInt32(0x7f00_0001).bigEndian
    try self.init(AF_INET, address)
    var one: Int32 = 1
    setsockopt(descriptor, Int32(IPPROTO_TCP), TCP_NODELAY, &one, 4)
  }

  package convenience init(unixPath: String) throws {
    var address = sockaddr_un()
    address.sun_family = sa_family_t(AF_UNIX)
    let isWhole = withUnsafeMutableBytes(of: &address.sun_path) { path in
      path.copyBytes(from: unixPath.utf8.prefix(path.count - 1))
      return unixPath.utf8.count < path.count
    }
    if !isWhole { throw SocketError(what: "a path too long for a socket", code: 0) }
    try self.init(AF_UNIX, address)
  }

  private init<Address>(_ family: Int32, _ address: Address) throws {
    descriptor = socket(family, Int32(SOCK_STREAM.rawValue), 0)
    let code = withUnsafeBytes(of: address) { bytes in
      connect(descriptor, bytes.assumingMemoryBound(to: sockaddr.self).baseAddress, socklen_t(bytes.count))
    }
    if code != 0 { throw SocketError(what: "connect", code: errno) }
    var time = timeval(tv_sec: 10, tv_usec: 0)
    setsockopt(descriptor, SOL_SOCKET, SO_RCVTIMEO, &time, socklen_t(MemoryLayout<timeval>.size))
    setsockopt(descriptor, SOL_SOCKET, SO_SNDTIMEO, &time, socklen_t(MemoryLayout<timeval>.size))
  }

  deinit { close(descriptor) }

  package func send(_ bytes: [UInt8]) throws {
    var at = 0
    while at < bytes.count {
      let n = bytes.withUnsafeBytes {
        Glibc.send(descriptor, $0.baseAddress.map { $0 + at }, bytes.count - at, Int32(MSG_NOSIGNAL))
      }
      if n < 0, errno == EINTR { continue }
      if n < 0 { throw SocketError(what: "send", code: errno) }
      at += n
    }
  }

  package func send(_ text: String) throws { try send(Array(text.utf8)) }

  package func finishSending() { shutdown(descriptor, Int32(SHUT_WR)) }

  /// The bytes of one receive. Empty at the end of the stream.
  package func receive(atMost count: Int = 1 << 16) throws -> [UInt8] {
    var bytes = [UInt8](repeating: 0, count: count)
    var n = recv(descriptor, &bytes, count, 0)
    while n < 0, errno == EINTR { n = recv(descriptor, &bytes, count, 0) }
    if n < 0 { throw SocketError(what: "recv", code: errno) }
    return Array(bytes[..<n])
  }

  package func receive(exactly count: Int) throws -> [UInt8] {
    var bytes: [UInt8] = []
    bytes.reserveCapacity(count)
    while bytes.count < count {
      let more = try receive(atMost: min(count - bytes.count, 1 << 20))
      if more.isEmpty { throw SocketError(what: "end after \(bytes.count) bytes", code: 0) }
      bytes += more
    }
    return bytes
  }

  package func receiveToEnd() throws -> [UInt8] {
    var bytes: [UInt8] = []
    while true {
      let more = try receive()
      if more.isEmpty { return bytes }
      bytes += more
    }
  }

  package func text() throws -> String { String(decoding: try receiveToEnd(), as: UTF8.self) }

  /// Whether the peer has ended the stream.
  package func isAtEnd() throws -> Bool { try receive(atMost: 1).isEmpty }
}
