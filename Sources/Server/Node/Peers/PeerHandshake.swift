// The TLS handshake between two members. It takes round trips and CPU time, so it runs on threads that may block.
import CNeedletail
import Glibc
import NeedletailTLS
import NeedletailSystem
import NeedletailTransport

struct PeerHandshake {
  /// The ALPN protocols: the peer protocol, and HTTP for the peer port's endpoints.
  static let protocols = ["needletail-peer/1", "http/1.1"]
  private static let patience_ns: UInt64 = 5_000_000_000

  private let descriptor: Int32
  private let deadline_ns = monotonicNanoseconds() + PeerHandshake.patience_ns

  /// The socket must be non-blocking.
  init(_ descriptor: Int32) { self.descriptor = descriptor }

  func callAsFunction(_ stream: TLSStream, _ endpoint: TLSEndpoint) throws(TLSFailure) -> PeerCipher {
    var received: [UInt8] = []
    var response = OutBuffer()
    defer { response.free() }
    while true {
      let (taken, state) = received.withUnsafeBytes { stream.performHandshake($0, response: &response) }
      // Send after a failure too, so that the peer receives the alert.
      try send(response.bytes)
      response.removeAll()
      switch state {
      case .open: return PeerCipher(stream, endpoint, early: Array(received[taken...]))
      case .failed(let why): throw why
      case .unfinished: received = try receive()
      }
    }
  }

  /// Peeks at the connection's first byte. 0x16 begins a TLS handshake.
  func firstByte() throws(TLSFailure) -> UInt8 {
    var byte: UInt8 = 0
    while true {
      try wait(POLLIN)
      let count = nt_peek(descriptor, &byte, 1)
      if count == -Int(EAGAIN) { continue }
      guard count > 0 else { throw TLSFailure("EOF") }
      return byte
    }
  }

  func receive() throws(TLSFailure) -> [UInt8] {
    while true {
      try wait(POLLIN)
      var bytes = [UInt8](repeating: 0, count: 16 << 10)
      let count = nt_receive(descriptor, &bytes, bytes.count)
      if count == -Int(EAGAIN) { continue }
      guard count > 0 else { throw TLSFailure(count == 0 ? "EOF" : systemMessage(Int32(-count))) }
      return Array(bytes[..<count])
    }
  }

  func send(_ bytes: UnsafeRawBufferPointer) throws(TLSFailure) {
    var at = 0
    while let start = bytes.baseAddress, at < bytes.count {
      let count = nt_send(descriptor, start + at, bytes.count - at)
      if count == -Int(EAGAIN) {
        try wait(POLLOUT)
        continue
      }
      // Ignore the error: the peer may have sent an alert before it closed.
      guard count >= 0 else { return }
      at += count
    }
  }

  /// Shuts down the sending side and drains the input. Closing with unread bytes would reset the connection and discard
  /// the last bytes sent.
  func linger() {
    shutdown(descriptor, Int32(SHUT_WR))
    var room = [UInt8](repeating: 0, count: 4_096)
    for _ in 0..<10 {
      var news = pollfd(fd: descriptor, events: Int16(POLLIN), revents: 0)
      guard poll(&news, 1, 100) > 0, nt_receive(descriptor, &room, room.count) > 0 else { return }
    }
  }

  private func wait(_ events: Int32) throws(TLSFailure) {
    var news = pollfd(fd: descriptor, events: Int16(events), revents: 0)
    let now = monotonicNanoseconds()
    guard now < deadline_ns, poll(&news, 1, Int32((deadline_ns - now) / 1_000_000 + 1)) != 0 else {
      throw TLSFailure("tls: handshake deadline exceeded")
    }
  }
}
