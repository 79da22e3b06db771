// What a client's connection has for TLS: a socket's bytes on one side, the protocol's on the other. Waits for nothing.

import NeedletailMessages
import NeedletailTLS

struct SecureSocket {
  enum Progress {
    case unfinished
    case open
  }

  private let stream: TLSStream
  /// Enciphered bytes that the kernel has not taken: wire[wireSent…].
  private var wire = OutBuffer()
  private var wireSent = 0
  /// Room for what comes, and what came behind the handshake.
  private var room = OutBuffer()

  /// Nil where memory is refused.
  init?(_ security: ClientSecurity, _ endpoint: Endpoint) {
    // Needletail prefers its own protocol to HTTP/2.
    let protocols = endpoint.fallback == nil ? ["needletail/1"] : ["needletail/1", "h2"]
    guard let stream = TLSStream(security.policy, protocols: protocols, serverName: endpoint.serverName(security))
    else { return nil }
    self.stream = stream
  }

  mutating func free() {
    wire.free()
    room.free()
  }

  var choseHTTP2: Bool { stream.chosenProtocol == "h2" }

  /// Everything that was given has left.
  var isSent: Bool { wireSent == wire.count }

  /// Sends what is enciphered; false when the kernel does not take all of it now.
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

  /// Enciphers the bytes, to be sent next. False where the connection is broken.
  mutating func write(_ bytes: UnsafeRawBufferPointer) -> Bool { stream.write(bytes, into: &wire) }

  /// Goes on with the handshake as far as it goes now. What came behind it is appended to `text`.
  mutating func shakeHands(_ socket: Socket, _ text: inout OutBuffer) throws(SecureSocketError) -> Progress {
    var incoming = UnsafeRawBufferPointer(start: nil, count: 0)
    while true {
      let (taken, state) = stream.shakeHands(incoming, answer: &wire)
      do { _ = try send(socket) } catch {
        if case .failed(let failure) = state { throw .refused(failure.description) }
        throw .system(error)
      }
      switch state {
      case .unfinished: break
      case .open:
        _ = try read(UnsafeRawBufferPointer(rebasing: incoming[taken...]), &text)
        return .open
      case .failed(let failure): throw .refused(failure.description)
      }
      guard let count = try receive(socket) else { return .unfinished }
      guard count > 0 else { throw .refused("the server closed the connection during the TLS handshake") }
      incoming = UnsafeRawBufferPointer(start: room.start, count: count)
    }
  }

  enum Arrival {
    /// There is nothing now.
    case nothing
    /// Bytes, if not of a whole record.
    case bytes
    case end
  }

  /// Appends what comes to `text`.
  mutating func receive(_ socket: Socket, _ text: inout OutBuffer) throws(SecureSocketError) -> Arrival {
    guard let count = try receive(socket) else { return .nothing }
    guard count > 0 else { return .end }
    return try read(UnsafeRawBufferPointer(start: room.start, count: count), &text)
  }

  private mutating func receive(_ socket: Socket) throws(SecureSocketError) -> Int? {
    let start = room.reserve(SecureSocket.roomBytes)
    do throws(SystemError) {
      return try socket.receive(into: UnsafeMutableRawBufferPointer(start: start, count: SecureSocket.roomBytes))
    } catch { throw .system(error) }
  }

  private static let roomBytes = 64 << 10

  private mutating func read(
    _ bytes: UnsafeRawBufferPointer, _ text: inout OutBuffer
  ) throws(SecureSocketError) -> Arrival {
    let most = bytes.count + TLSStream.recordBytes
    let target = UnsafeMutableRawBufferPointer(start: text.reserve(most), count: most)
    let reading = stream.read(bytes, into: target, answer: &wire)
    text.advance(reading.count)
    // What came before it counts; it comes again.
    if reading.count > 0 { return .bytes }
    if let failure = reading.failure { throw .refused(failure.description) }
    return reading.isEnd ? .end : .bytes
  }
}

enum SecureSocketError: Error {
  case system(SystemError)
  /// What the other side has against this one, or this one against it.
  case refused(String)
}
