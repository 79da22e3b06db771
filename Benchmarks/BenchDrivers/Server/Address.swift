// A server's address, and socket helpers.
import CNeedletail
import Glibc
import NeedletailSystem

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
    let rest = text.dropFirst(text.hasPrefix("http://") ? 7 : text.hasPrefix("https://") ? 8 : 0)
    guard let place = try? HostPort(rest.dropLast(rest.hasSuffix("/") ? 1 : 0)), !place.host.isEmpty, place.port > 0
    else {
      return nil
    }
    self.init(host: place.host, port: place.port)
  }

  package var description: String { HostPort(host: host, port: port).description }

  /// A blocking connection.
  func connect() throws -> Int32 {
    do throws(SystemError) {
      let addresses =
        if let path { [SocketAddress(unixPath: path)] } else { try SocketAddress.resolve(host, port: port) }
      return try Socket.connect(toAnyOf: addresses, timeout_ms: -1, blocks: true).descriptor
    } catch {
      let advice = "too many open files: raise `ulimit -Hn`, or use fewer connections"
      throw BenchError("cannot connect to \(path ?? description): \(error.code == EMFILE ? advice : error.reason)")
    }
  }
}

/// A blocking connection to this machine.
func connectToLoopback(port: UInt16) throws -> Int32 { try Address.loopback(port).connect() }

/// Port 0 selects a free port.
func listenOnLoopback(port: UInt16) throws -> Int32 {
  let socket = try SocketAddress.resolve("127.0.0.1", port: port)[0].withSystemAddress { nt_listen($0, $1, 4096) }
  guard socket >= 0 else { throw BenchError("cannot listen on port \(port): \(systemMessage(-socket))") }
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
