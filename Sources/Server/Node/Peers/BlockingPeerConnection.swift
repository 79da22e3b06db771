// A blocking connection to a member, for a thread that only waits for its responses.
import Glibc
import NeedletailMember

final class BlockingPeerConnection {
  let socket: PeerSocket
  private let patience_ms: Int32
  private let room = UnsafeMutableRawBufferPointer.allocate(byteCount: 256 << 10, alignment: 4096)

  init(_ url: String, _ security: PeerSecurity?, patience_ms: Int32) throws(PeerError) {
    socket = PeerSocket(id: 0, try PeerDialer.connect(url, security), isDialed: true)
    self.patience_ms = patience_ms
  }

  deinit { room.deallocate() }

  /// Waits for the next message. A rejection is thrown as an error.
  func next() throws(PeerError) -> PeerMessage {
    var isThere = true
    while true {
      socket.flush()
      if let message = try socket.nextMessage() {
        if case .rejection(let rejection) = message { throw PeerError(rejection.text) }
        return message
      }
      guard isThere, !socket.hasFailed else {
        let why = socket.cipher?.failure?.description ?? "check that the URL is the peer URL of a Needletail member"
        throw PeerError("connection closed: \(why)")
      }
      let wanted = socket.wantsToSend ? POLLIN | POLLOUT : POLLIN
      var wait = pollfd(fd: socket.descriptor, events: Int16(wanted), revents: 0)
      guard poll(&wait, 1, patience_ms) > 0 else { throw PeerError("timed out waiting for a response") }
      isThere = socket.receive(room).isOpen
    }
  }

  /// Sends the hello, and returns the peer's.
  func performHandshake(_ hello: PeerHello) throws(PeerError) -> PeerHello {
    socket.send(.hello(hello))
    guard case .hello(let response) = try next() else { throw PeerError("the peer sent no handshake") }
    socket.phase = .open
    return response
  }
}
