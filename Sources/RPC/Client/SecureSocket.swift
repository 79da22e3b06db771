// The TLS layer between a client connection and its socket. It never blocks.

import NeedletailMessages
import NeedletailTLS

struct SecureSocket {
  enum Progress {
    case unfinished
    case open
  }

  private let stream: TLSStream
  /// Ciphertext for the socket. wire[wireSent…] is not sent yet.
  private var wire = OutBuffer()
  private var wireSent = 0
  /// The receive buffer for ciphertext.
  private var room = OutBuffer()

  /// Returns nil if memory cannot be allocated. `protocols` replaces those that a client connection offers by ALPN.
  init?(_ security: ClientSecurity, _ endpoint: Endpoint, protocols: [String]? = nil) {
    // Needletail prefers its own protocol to HTTP/2.
    let protocols =
      protocols ?? (endpoint.upstream == nil ? ["needletail/1"] : []) + (endpoint.fallback == nil ? [] : ["h2"])
    guard let stream = TLSStream(security.policy, protocols: protocols, serverName: endpoint.serverName(security))
    else { return nil }
    self.stream = stream
  }

  mutating func free() {
    wire.free()
    room.free()
  }

  var choseHTTP2: Bool { stream.chosenProtocol == "h2" }

  /// All buffered ciphertext has been sent.
  var isSent: Bool { wireSent == wire.count }

  /// Sends the buffered ciphertext. Returns false if the kernel does not accept all of it.
  mutating func send(_ socket: Socket) throws(SystemError) -> Bool {
    while wireSent < wire.count {
      let sent = try socket.send(UnsafeRawBufferPointer(rebasing: wire.bytes[wireSent...]))
      if sent == 0 { return false }
      wireSent += sent
    }
    wire.removeAll()
    wireSent = 0
    return true
  }

  /// Encrypts `bytes` for the next `send`. Returns false if the TLS session has failed.
  mutating func write(_ bytes: UnsafeRawBufferPointer) -> Bool { stream.write(bytes, into: &wire) }

  /// Advances the handshake as far as possible without blocking. Plaintext that follows it is appended to `text`.
  mutating func performHandshake(_ socket: Socket, _ text: inout OutBuffer) throws(SecureSocketError) -> Progress {
    var incoming = UnsafeRawBufferPointer(start: nil, count: 0)
    while true {
      let (taken, state) = stream.performHandshake(incoming, response: &wire)
      do { _ = try send(socket) } catch {
        if case .failed(let failure) = state { throw .tls(failure.description) }
        throw .system(error)
      }
      switch state {
      case .unfinished: break
      case .open:
        _ = try read(UnsafeRawBufferPointer(rebasing: incoming[taken...]), &text)
        return .open
      case .failed(let failure): throw .tls(failure.description)
      }
      guard let count = try receive(socket) else { return .unfinished }
      guard count > 0 else { throw .tls("the server closed the connection during the TLS handshake") }
      incoming = UnsafeRawBufferPointer(start: room.start, count: count)
    }
  }

  enum Arrival {
    /// No data is available.
    case nothing
    /// Data arrived, though possibly less than a whole TLS record.
    case bytes
    case end
  }

  /// Reads from the socket and appends the plaintext to `text`.
  mutating func receive(_ socket: Socket, _ text: inout OutBuffer) throws(SecureSocketError) -> Arrival {
    guard let count = try receive(socket) else { return .nothing }
    guard count > 0 else { return .end }
    return try read(UnsafeRawBufferPointer(start: room.start, count: count), &text)
  }

  private mutating func receive(_ socket: Socket) throws(SecureSocketError) -> Int? {
    let start = room.reserve(SecureSocket.receiveBufferBytes)
    do throws(SystemError) {
      return try socket.receive(
        into: UnsafeMutableRawBufferPointer(start: start, count: SecureSocket.receiveBufferBytes))
    } catch { throw .system(error) }
  }

  private static let receiveBufferBytes = 64 << 10

  private mutating func read(
    _ bytes: UnsafeRawBufferPointer, _ text: inout OutBuffer
  ) throws(SecureSocketError) -> Arrival {
    let most = bytes.count + TLSStream.recordBytes
    let target = UnsafeMutableRawBufferPointer(start: text.reserve(most), count: most)
    let reading = stream.read(bytes, into: target, response: &wire)
    text.advance(reading.count)
    // Deliver the plaintext first. The next read reports a failure or the end of the stream again.
    if reading.count > 0 { return .bytes }
    if let failure = reading.failure { throw .tls(failure.description) }
    return reading.isEnd ? .end : .bytes
  }
}

enum SecureSocketError: Error {
  case system(SystemError)
  /// A TLS failure, detected by either side.
  case tls(String)
}
