// Network addresses: as text, and as the C library resolves them.

import Glibc

package struct HostPort: Equatable, Sendable, CustomStringConvertible {
  package struct Malformed: Error { package let reason: String }

  /// Without brackets. It may be empty.
  package let host: String
  package let port: UInt16

  package init(host: String, port: UInt16) { (self.host, self.port) = (host, port) }

  /// Parses `host:port` or `[::1]:2379`. The port may be missing only if there is a default.
  package init(_ text: some StringProtocol, defaultPort: UInt16? = nil) throws(Malformed) {
    guard !text.contains("/") else { throw Malformed(reason: "the address must not include a path") }
    let isBracketed = text.first == "["
    let host = text.dropFirst(isBracketed ? 1 : 0).prefix { $0 != (isBracketed ? "]" : ":") }
    guard !isBracketed || host.endIndex < text.endIndex else { throw Malformed(reason: "missing closing bracket") }
    let rest = text[host.endIndex...].dropFirst(isBracketed ? 1 : 0)
    guard rest.isEmpty || rest.first == ":" else { throw Malformed(reason: "unexpected text after the bracket") }
    let digits = rest.dropFirst()
    guard isBracketed || !digits.contains(":") else { throw Malformed(reason: "an IPv6 address needs brackets") }
    guard digits.allSatisfy(\.isNumber), let port = rest.isEmpty ? defaultPort : UInt16(digits) else {
      throw Self.invalidPort
    }
    self.init(host: String(host), port: port)
  }

  package static let invalidPort = Malformed(reason: "the port must be a number from 1 to 65535")

  package var description: String { host.contains(":") ? "[\(host)]:\(port)" : "\(host):\(port)" }
}

package struct SocketAddress {
  private var storage = sockaddr_storage()
  private var length = socklen_t(MemoryLayout<sockaddr_storage>.size)

  package var family: Int32 { Int32(storage.ss_family) }

  /// At least one address, in the resolver's order. The lookup of a name may take seconds.
  package static func resolve(_ host: String?, port: UInt16 = 0, flags: Int32 = 0) throws(SystemError) -> [Self] {
    var (hints, list) = (addrinfo(), UnsafeMutablePointer<addrinfo>?.none)
    (hints.ai_socktype, hints.ai_flags) = (Int32(SOCK_STREAM.rawValue), flags | AI_NUMERICSERV)
    let code = getaddrinfo(host, String(port), &hints, &list)
    guard code == 0, let list else {
      throw SystemError("look up", host ?? "", code: EADDRNOTAVAIL, reason: String(cString: gai_strerror(code)))
    }
    defer { freeaddrinfo(list) }
    return sequence(first: list) { $0.pointee.ai_next }.map {
      SocketAddress(UnsafeRawBufferPointer(start: $0.pointee.ai_addr, count: Int($0.pointee.ai_addrlen)))
    }
  }

  private init(_ address: UnsafeRawBufferPointer) {
    withUnsafeMutableBytes(of: &storage) { $0.copyMemory(from: address) }
    length = socklen_t(address.count)
  }

  /// The path must have fewer than 108 bytes.
  package init(unixPath path: String) {
    var address = sockaddr_un()
    address.sun_family = sa_family_t(AF_UNIX)
    withUnsafeMutableBytes(of: &address.sun_path) { $0.copyBytes(from: path.utf8.prefix($0.count - 1)) }
    self = withUnsafeBytes(of: address) { SocketAddress($0) }
  }

  /// The other end of a connection. Nil if that is closed.
  package init?(peerOf descriptor: Int32) {
    var length = length
    let code = withUnsafeMutableBytes(of: &storage) {
      getpeername(descriptor, $0.assumingMemoryBound(to: sockaddr.self).baseAddress, &length)
    }
    guard code == 0 else { return nil }
    self.length = length
  }

  /// The IP address as text. Empty for a Unix socket.
  package var host: String { name(NI_NUMERICHOST) ?? "" }

  /// The result of `getnameinfo` with these flags.
  package func name(_ flags: Int32) -> String? {
    var text = [CChar](repeating: 0, count: Int(NI_MAXHOST))
    guard family != AF_UNIX,
      withSystemAddress({ getnameinfo($0, $1, &text, socklen_t(NI_MAXHOST), nil, 0, flags) }) == 0
    else { return nil }
    return String(systemPath: text)
  }

  package mutating func setPort(_ port: UInt16) {
    // The port is at offset 2 in both `sockaddr_in` and `sockaddr_in6`.
    withUnsafeMutableBytes(of: &storage) { $0.storeBytes(of: port.bigEndian, toByteOffset: 2, as: UInt16.self) }
  }

  package func withSystemAddress<R>(_ body: (UnsafePointer<sockaddr>, socklen_t) -> R) -> R {
    withUnsafePointer(to: storage) { body(UnsafeRawPointer($0).assumingMemoryBound(to: sockaddr.self), length) }
  }
}
