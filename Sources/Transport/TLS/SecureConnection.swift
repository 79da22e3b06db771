// What a connection that speaks TLS has besides its record.
//
// While hands are shaken its stream is at the reactor or at one of the pool's threads, never at both: it goes there with what
// has come, and back with what is to be sent. What comes meanwhile waits at the reactor.
import NeedletailTLS

/// The result of decrypting one received chunk.
struct Decrypted {
  /// Identifies the chunk within its batch.
  let source: UnsafeRawPointer?
  let bytes: UnsafeRawBufferPointer
  let isEnd: Bool
  let failure: TLSFailure?
}

/// Sendable: what is the reactor's, only that touches; the rest belongs to who has the connection (`isAway`).
final class SecureConnection: @unchecked Sendable {
  enum Stage {
    /// Nothing has come yet.
    case greeting
    case handshaking
    case open
    /// Nothing more is enciphered or deciphered: what waits in `wire` is still sent.
    case over
  }

  let listener: ListenerSecurity
  let pool: HandshakePool
  /// Valid during the handshake; afterwards the connection may move to another reactor.
  let mailbox: Mailbox
  let address: ReplyAddress
  /// The network that the peer is in.
  let source: UInt64

  // The reactor's.
  var stage = Stage.greeting
  var isAway = false
  /// Enciphered bytes that came while it was away.
  var received = OutBuffer.refusable
  /// Enciphered bytes that are sent next.
  var wire = OutBuffer.refusable
  /// The endpoint's policy that its certificates were last held against.
  var judgedBy: Int?
  /// The next chunk of this batch, if it was decrypted before its turn.
  @exclusivity(unchecked) var early: Decrypted?

  // Of who has it.
  var stream: TLSStream?
  var handed = OutBuffer.refusable
  var taken = 0
  var answer = OutBuffer.refusable
  var outcome = TLSStream.Handshake.unfinished

  // The pool's, under its lock.
  /// Its handshake has begun and not ended.
  var isCounted = false
  var begunAt_ms: UInt64 = 0
  var isWithPool = false
  /// It does not come back any more.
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
    answer.free()
  }

  /// What an idle connection need not keep.
  func freeBuffers() { if wire.isEmpty { wire.free() } }

  /// Goes on with what it was handed. A thread of the pool.
  func shakeHands() {
    if stream == nil {
      guard let policy = listener.endpoint.policy,
        let made = TLSStream(policy, protocols: listener.protocols.map(\.rawValue))
      else { return outcome = .failed(TLSFailure("tls: out of memory")) }
      stream = made
    }
    guard let stream else { return }
    (taken, outcome) = stream.shakeHands(handed.bytes, answer: &answer)
  }
}
