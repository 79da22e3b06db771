// A connection to a member, for a thread that has nothing else to do than to wait for its answers.
import Glibc

final class PeerConversation {
  let socket: PeerSocket
  private let patience_ms: Int32
  private let room = UnsafeMutableRawBufferPointer.allocate(byteCount: 256 << 10, alignment: 4096)

  init(_ url: String, _ security: PeerSecurity?, patience_ms: Int32) throws(PeerFrameError) {
    socket = PeerSocket(id: 0, try PeerDialer.connect(url, security), isDialled: true)
    self.patience_ms = patience_ms
  }

  deinit { room.deallocate() }

  /// The next frame; a refusal is thrown.
  func next() throws(PeerFrameError) -> (kind: PeerFrame.Kind, body: ArraySlice<UInt8>) {
    while true {
      socket.flush()
      let isThere = socket.receive(room, now_ns: 0)
      if let frame = try socket.nextFrame() {
        if frame.kind == .refusal { throw PeerFrameError(try PeerRefusal(frame.body).text) }
        return frame
      }
      guard isThere, !socket.hasFailed else {
        let why = socket.cipher?.failure?.description ?? "check that the URL is the peer URL of a Needletail member"
        throw PeerFrameError("connection closed: \(why)")
      }
      let wanted = socket.wantsToSend ? POLLIN | POLLOUT : POLLIN
      var wait = pollfd(fd: socket.descriptor, events: Int16(wanted), revents: 0)
      guard poll(&wait, 1, patience_ms) > 0 else { throw PeerFrameError("timed out waiting for a response") }
    }
  }
}
