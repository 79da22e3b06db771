// The other end of a socket. It is read once, because the kernel forgets it when the peer resets the connection.
import Glibc

package struct PeerAddress: CustomStringConvertible, Sendable {
  /// An IPv4 address takes the first four bytes. Both kinds are in network order.
  private var host: (UInt64, UInt64) = (0, 0)
  private var port: UInt16 = 0
  private var family = AF_UNSPEC

  /// Of a peer that is no longer known.
  package init() {}

  package init(of socket: Int32) {
    var (address, length) = (sockaddr_storage(), socklen_t(MemoryLayout<sockaddr_storage>.size))
    withUnsafeMutableBytes(of: &address) { bytes in
      guard getpeername(socket, bytes.baseAddress?.assumingMemoryBound(to: sockaddr.self), &length) == 0 else { return }
      family = Int32(bytes.load(as: sa_family_t.self))
      if family == AF_INET {
        let address = bytes.load(as: sockaddr_in.self)
        (host.0, port) = (UInt64(address.sin_addr.s_addr), UInt16(bigEndian: address.sin_port))
      } else if family == AF_INET6 {
        let address = bytes.load(as: sockaddr_in6.self)
        (host, port) = (
          unsafeBitCast(address.sin6_addr, to: (UInt64, UInt64).self), UInt16(bigEndian: address.sin6_port)
        )
      }
    }
  }

  /// The key for per-address limits: the IPv4 address or the IPv6 network. 0 for unix sockets and ::1.
  package var source: UInt64 { family == AF_INET ? 1 << 32 | host.0 : host.0 }

  package var isLoopback: Bool {
    guard family == AF_INET6 else { return family == AF_INET && host.0.bigEndian >> 56 == 127 }
    // ::1, or ::ffff:127.0.0.0/104 from a listener for both families.
    return host.0 == 0 && (host.1.bigEndian == 1 || host.1.bigEndian >> 24 == 0xffff_7f)
  }

  package var description: String {
    guard family == AF_INET || family == AF_INET6 else { return family == AF_UNSPEC ? "gone" : "unix" }
    var (host, text) = (host, [CChar](repeating: 0, count: Int(INET6_ADDRSTRLEN)))
    inet_ntop(family, &host, &text, socklen_t(text.count))
    let name = String(decoding: text.prefix { $0 != 0 }.map(UInt8.init(bitPattern:)), as: UTF8.self)
    return family == AF_INET ? "\(name):\(port)" : "[\(name)]:\(port)"
  }
}
