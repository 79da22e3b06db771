// The TLS state of a connection.
//
// During the handshake, either the reactor or one pool thread owns the TLS stream, never both. The stream goes to the
// pool with the received bytes, and returns with the bytes to send. The reactor buffers input that arrives meanwhile.
import NeedletailTLS

/// The result of decrypting one received chunk.
struct Decrypted {
  /// Identifies the chunk within its batch.
  let source: UnsafeRawPointer?
  let bytes: UnsafeRawBufferPointer
  let isEnd: Bool
  let failure: TLSFailure?
}

/// Sendable: each group of fields below has one owner at a time. `isInHandshakePool` tells the reactor whether the pool
/// owns the TLS stream and the handshake's buffers.
final class SecureConnection: @unchecked Sendable {
  enum Stage {
    /// Nothing has been received yet.
    case greeting
    case handshaking
    case open
    /// Nothing more is encrypted or decrypted. The contents of `wire` are still sent.
    case over
  }

  let listener: ListenerSecurity
  let pool: HandshakePool
  /// The reactor's mailbox and the connection's address. They are valid only during the handshake, because the
  /// connection may later move to another reactor.
  let mailbox: Mailbox
  let address: ReplyAddress
  /// The peer's source network.
  let source: UInt64

  // Owned by the reactor.
  var stage = Stage.greeting
  var isInHandshakePool = false
  /// Ciphertext received while the pool had the connection.
  var received = OutBuffer.fallible
  /// The ciphertext to send next.
  var wire = OutBuffer.fallible
  /// The generation of the endpoint's policy against which the peer's certificates were last checked.
  var checkedGeneration: Int?
  /// The next chunk of this batch, if it was decrypted before its turn.
  @exclusivity(unchecked) var early: Decrypted?

  // Owned by the thread that has the connection.
  var stream: TLSStream?
  var handed = OutBuffer.fallible
  var taken = 0
  var response = OutBuffer.fallible
  var outcome = TLSStream.Handshake.unfinished

  // Owned by the pool and guarded by its lock.
  /// The handshake has started and counts against the pool's limits.
  var isCounted = false
  var begunAt_ms: UInt64 = 0
  var isWithPool = false
  /// The connection was closed or evicted, and the pool will not run it again.
  var hasLeft = false

  init(
    _ listener: ListenerSecurity, pool: HandshakePool, mailbox: Mailbox, address: ReplyAddress, source: UInt64
  ) {
    self.listener = listener
    self.pool = pool
    self.mailbox = mailbox
    self.address = address
    self.source = source
  }

  deinit {
    freeBuffers()
    received.free()
    handed.free()
    response.free()
  }

  /// Frees the buffer that an idle connection does not need.
  func freeBuffers() { if wire.isEmpty { wire.free() } }

  /// Runs a handshake step on the bytes in `handed`. Called on a pool thread.
  func performHandshake() {
    if stream == nil {
      guard let policy = listener.endpoint.policy,
        let made = TLSStream(policy, protocols: listener.protocols.map(\.rawValue))
      else { return outcome = .failed(TLSFailure("tls: out of memory")) }
      stream = made
    }
    guard let stream else { return }
    (taken, outcome) = stream.performHandshake(handed.bytes, response: &response)
  }
}
