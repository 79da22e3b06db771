// Dials other members. The name lookup, the connect and the TLS handshake can each take seconds, so every attempt runs
// on its own short-lived thread.
import CNeedletail
import Glibc
import NeedletailMember
import NeedletailTLS
import NeedletailSystem
import NeedletailTransport

enum PeerDialer {
  private static let patience_ms: Int32 = 3_000

  /// Calls `done` with the connection or an error: on the new thread, or at once if no thread can be started.
  static func dial(
    _ url: String, _ security: PeerSecurity?,
    _ done: @escaping @Sendable (Result<PeerConnection, PeerError>) -> Void
  ) {
    do {
      let thread = try Thread("peer-dial") {
        do throws(PeerError) { done(.success(try connect(url, security))) } catch { done(.failure(error)) }
      }
      thread.detach()
    } catch {
      done(.failure(PeerError("\(error)")))
    }
  }

  static func connect(_ url: String, _ security: PeerSecurity?) throws(PeerError) -> PeerConnection {
    guard let place = ListenURL(url) else {
      throw PeerError("invalid peer URL \(url): expected http://host:port, https://host:port or unix://path")
    }
    guard place.mode == .tls else { return PeerConnection(try connect(to: place.address, url)) }
    guard let security else {
      throw PeerError(
        "\(url): peer TLS is not configured on this member: set --peer-cert-file, --peer-key-file and "
          + "--peer-trusted-ca-file")
    }
    let connection = PeerConnection(try connect(to: place.address, url))
    do { connection.cipher = try security.greet(connection.descriptor, serverName(place.address)) } catch {
      throw PeerError("connect to \(url): \(error)")
    }
    return connection
  }

  /// The host that the peer's certificate must be for. etcd names socket files host:port; other paths stand for localhost.
  static func serverName(_ address: ListenAddress) -> String {
    switch address {
    case .tcp(let host, _): return host
    case .unix(let path):
      guard case .tcp(let host, _)? = ListenAddress("http://" + path), !host.isEmpty else { return "localhost" }
      return host
    }
  }

  private static func connect(to address: ListenAddress, _ url: String) throws(PeerError) -> Int32 {
    switch address {
    case .tcp(let host, let port): return try connect(to: host, port, url)
    case .unix(let path):
      let descriptor = nt_connect_unix(path)
      guard descriptor >= 0 else { throw PeerError("connect to \(url): \(String(cString: strerror(-descriptor)))") }
      return descriptor
    }
  }

  private static func connect(to host: String, _ port: UInt16, _ url: String) throws(PeerError) -> Int32 {
    var hints = addrinfo()
    hints.ai_family = AF_UNSPEC
    hints.ai_socktype = Int32(SOCK_STREAM.rawValue)
    hints.ai_flags = AI_NUMERICSERV
    var found: UnsafeMutablePointer<addrinfo>?
    let code = getaddrinfo(host, String(port), &hints, &found)
    guard code == 0 else { throw PeerError("look up \(host): \(String(cString: gai_strerror(code)))") }
    defer { freeaddrinfo(found) }
    var why = "no address"
    var next = found
    while let entry = next {
      next = entry.pointee.ai_next
      let descriptor = socket(
        entry.pointee.ai_family,
        Int32(SOCK_STREAM.rawValue) | Int32(SOCK_CLOEXEC.rawValue) | Int32(SOCK_NONBLOCK.rawValue), 0)
      guard descriptor >= 0 else { throw PeerError("socket: \(String(cString: strerror(errno)))") }
      let failure = connect(descriptor, entry.pointee)
      if failure == 0 { return descriptor }
      close(descriptor)
      why = String(cString: strerror(failure))
    }
    throw PeerError("connect to \(url): \(why)")
  }

  /// 0, or errno.
  private static func connect(_ descriptor: Int32, _ address: addrinfo) -> Int32 {
    if Glibc.connect(descriptor, address.ai_addr, address.ai_addrlen) == 0 { return 0 }
    guard errno == EINPROGRESS else { return errno }
    var wait = pollfd(fd: descriptor, events: Int16(POLLOUT), revents: 0)
    guard poll(&wait, 1, patience_ms) > 0 else { return ETIMEDOUT }
    var code: Int32 = 0
    var size = socklen_t(MemoryLayout<Int32>.size)
    getsockopt(descriptor, SOL_SOCKET, SO_ERROR, &code, &size)
    return code
  }
}
