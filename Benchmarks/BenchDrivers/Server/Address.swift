// A server's address, and socket helpers.
import CNeedletail
import Glibc

package struct Address: Sendable, CustomStringConvertible {
  package let host: String
  let port: UInt16
  /// The path of a Unix socket that replaces host and port.
  private var path: String?

  static func loopback(_ port: UInt16) -> Address { Address(host: "127.0.0.1", port: port) }

  private init(host: String, port: UInt16) { (self.host, self.port) = (host, port) }

  package init(path: String) throws {
    // The size of `sun_path` includes a terminating zero. A comma would split a list of URLs.
    guard path.utf8.count < 108, !path.contains(",") else {
      throw BenchError("\(path) is too long for a Unix socket, or has a comma: set TMPDIR to another directory")
    }
    (host, port, self.path) = ("localhost", 0, path)
  }

  /// Parses `host:port` or `[::1]:2379`, optionally after `http://` or `https://`.
  package init?(_ text: String) {
    var place = text.dropFirst(text.hasPrefix("http://") ? 7 : text.hasPrefix("https://") ? 8 : 0)
    if place.hasSuffix("/") { place.removeLast() }
    guard let colon = place.lastIndex(of: ":"), let port = UInt16(place[place.index(after: colon)...]), port > 0 else {
      return nil
    }
    var host = place[..<colon]
    if host.hasPrefix("["), host.hasSuffix("]") {
      host = host.dropFirst().dropLast()
    } else if host.contains(":") {
      return nil
    }
    guard !host.isEmpty, !host.contains("/") else { return nil }
    self.init(host: String(host), port: port)
  }

  package var description: String { host.contains(":") ? "[\(host)]:\(port)" : "\(host):\(port)" }

  /// A blocking connection.
  func connect() throws -> Int32 {
    if let path { return try Self.connect(path: path) }
    var hints = addrinfo()
    hints.ai_socktype = Int32(SOCK_STREAM.rawValue)
    var found: UnsafeMutablePointer<addrinfo>?
    let code = getaddrinfo(host, String(port), &hints, &found)
    guard code == 0 else { throw BenchError("\(self): \(String(cString: gai_strerror(code)))") }
    defer { freeaddrinfo(found) }
    var reason = "no address"
    var next = found
    while let place = next?.pointee {
      let socket = socket(place.ai_family, place.ai_socktype | Int32(SOCK_CLOEXEC.rawValue), 0)
      if socket >= 0, Glibc.connect(socket, place.ai_addr, place.ai_addrlen) == 0 {
        var one: Int32 = 1
        setsockopt(socket, Int32(IPPROTO_TCP), TCP_NODELAY, &one, socklen_t(MemoryLayout<Int32>.size))
        return socket
      }
      reason = Self.lastError
      if socket >= 0 { close(socket) }
      next = place.ai_next
    }
    throw BenchError("cannot connect to \(self): \(reason)")
  }

  private static var lastError: String {
    errno == EMFILE
      ? "too many open files: raise `ulimit -Hn`, or use fewer connections" : String(cString: strerror(errno))
  }

  private static func connect(path: String) throws -> Int32 {
    let socket = socket(AF_UNIX, Int32(SOCK_STREAM.rawValue | SOCK_CLOEXEC.rawValue), 0)
    guard socket >= 0 else { throw BenchError("cannot connect to \(path): \(lastError)") }
    var address = sockaddr_un()
    address.sun_family = sa_family_t(AF_UNIX)
    withUnsafeMutableBytes(of: &address.sun_path) { $0.copyBytes(from: path.utf8) }
    let code = withUnsafeBytes(of: &address) {
      Glibc.connect(socket, $0.assumingMemoryBound(to: sockaddr.self).baseAddress, socklen_t($0.count))
    }
    guard code == 0 else {
      defer { close(socket) }
      throw BenchError("cannot connect to \(path): \(lastError)")
    }
    return socket
  }
}

/// A blocking connection to this machine.
func connectToLoopback(port: UInt16) throws -> Int32 { try Address.loopback(port).connect() }

/// Port 0 selects a free port.
func listenOnLoopback(port: UInt16) throws -> Int32 {
  let socket = socket(AF_INET, Int32(SOCK_STREAM.rawValue | SOCK_CLOEXEC.rawValue), 0)
  var one: Int32 = 1
  setsockopt(socket, SOL_SOCKET, SO_REUSEADDR, &one, socklen_t(MemoryLayout<Int32>.size))
  var address = sockaddr_in()
  (address.sin_family, address.sin_port) = (sa_family_t(AF_INET), port.bigEndian)
  address.sin_addr.s_addr = UInt32(0x7F00_0001).bigEndian
  let code = withUnsafeBytes(of: &address) {
    bind(socket, $0.assumingMemoryBound(to: sockaddr.self).baseAddress, socklen_t($0.count))
  }
  guard code == 0, listen(socket, 4096) == 0 else {
    defer { close(socket) }
    throw BenchError("cannot listen on port \(port): \(String(cString: strerror(errno)))")
  }
  return socket
}

/// A port for a server that is about to start. A closed connection keeps it in TIME_WAIT for a minute, so the kernel
/// assigns it to no other socket. The server can still bind it, with SO_REUSEADDR.
func reservePort() throws -> UInt16 {
  let listener = try listenOnLoopback(port: 0)
  defer { close(listener) }
  let port = UInt16(nt_local_port(listener))
  let client = try connectToLoopback(port: port)
  // TIME_WAIT is on the side that closes first.
  close(accept(listener, nil, nil))
  close(client)
  return port
}
