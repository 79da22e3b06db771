// A connection's record: trivial memory in the reactor's table, accessed by pointer and not reference-counted.
//
// The handler uses it while decoding, and the transport controls its lifetime. A complete request is decoded in place
// in the receive buffer. Only the unconsumed remainder is copied into `input`.

import CNeedletail

@usableFromInline
package struct ConnectionFlags: OptionSet, Sendable {
  @usableFromInline package let rawValue: UInt32
  @inlinable package init(rawValue: UInt32) { self.rawValue = rawValue }

  /// `input` has more requests than the handler may serve now. Reading stops until the responses drain.
  @usableFromInline static var paused: Self { Self(rawValue: 1 << 0) }
  /// The phases reached so far. They are set through `ConnectionPhase`.
  static var finishing: Self { Self(rawValue: 1 << 1) }
  static var lingering: Self { Self(rawValue: 1 << 2) }
  static var dead: Self { Self(rawValue: 1 << 3) }
  static var greeted: Self { Self(rawValue: 1 << 8) }
  /// `finishing` or any later phase.
  @inlinable static var ending: Self { Self(rawValue: 1 << 1 | 1 << 2 | 1 << 3) }
  /// The peer has sent its last byte.
  static var peerFinished: Self { Self(rawValue: 1 << 4) }
  /// In the list of connections that the transport flushes at the end of the batch.
  static var touched: Self { Self(rawValue: 1 << 5) }
  /// Accepted over the connection limit. The handler responds to its first request with an error.
  static var overLimit: Self { Self(rawValue: 1 << 6) }
  /// In the list of connections whose buffered requests resume in the next batch.
  static var resumed: Self { Self(rawValue: 1 << 7) }
  /// io_uring: a receive is armed; a send is in flight; a cancellation of the receive is in flight.
  static var receiving: Self { Self(rawValue: 1 << 9) }
  static var sendInFlight: Self { Self(rawValue: 1 << 10) }
  static var cancelling: Self { Self(rawValue: 1 << 11) }
  /// A response is being streamed in chunks. No request is decoded until it is complete, and the handler is called
  /// again whenever the output has drained.
  @usableFromInline static var producing: Self { Self(rawValue: 1 << 12) }
  /// `drainWanted`: the handler wants notice when the output has drained. `drained`: the connection is in the list of
  /// drained connections.
  @usableFromInline static var drainWanted: Self { Self(rawValue: 1 << 13) }
  static var drained: Self { Self(rawValue: 1 << 14) }
  /// The handler has consumed part of a request, so the stall deadline applies.
  static var unfinished: Self { Self(rawValue: 1 << 15) }
  /// The requests in `input` wait for an earlier response, regardless of the backlog.
  static var held: Self { Self(rawValue: 1 << 16) }
  /// The connection closes immediately, and nothing more is sent.
  static var broken: Self { Self(rawValue: 1 << 17) }
  /// The handler's `receive` is called again in the next turn. Reading continues meanwhile.
  static var working: Self { Self(rawValue: 1 << 18) }
  /// Reading is throttled, because the connection buffers many request bytes while memory is short.
  static var crowded: Self { Self(rawValue: 1 << 19) }
  /// Exempt from throttling until its current request is complete, so that connections cannot all wait for each other.
  static var exempt: Self { Self(rawValue: 1 << 21) }
  /// No activity since the last sweep.
  static var idle: Self { Self(rawValue: 1 << 20) }
  /// The connection uses TLS, or may do so. Its input and output pass through `ReactorConnection.secure`.
  static var secure: Self { Self(rawValue: 1 << 22) }
  /// The last output was large, so the next is built in a pooled buffer.
  static var borrows: Self { Self(rawValue: 1 << 23) }
  /// `wantsMove`: the connection is chosen to move to another reactor. `moving`: it moves as soon as its kernel
  /// operations have completed.
  static var wantsMove: Self { Self(rawValue: 1 << 24) }
  static var moving: Self { Self(rawValue: 1 << 25) }
  /// The connection has no socket: see `ConnectionTable+Inner`.
  static var inner: Self { Self(rawValue: 1 << 26) }
  /// The pause lasts until the socket has accepted the whole backlog.
  static var drainsFully: Self { Self(rawValue: 1 << 27) }
  /// The stream that carries this inner connection has input for it.
  static var readable: Self { Self(rawValue: 1 << 28) }
  /// The next chunk of the streamed response is being built elsewhere.
  static var awaitsChunk: Self { Self(rawValue: 1 << 29) }
}

@usableFromInline
package typealias ConnectionPointer = UnsafeMutablePointer<ReactorConnection>

@usableFromInline
package struct ReactorConnection {
  let descriptor: Int32
  package internal(set) var slot: UInt32
  /// Incremented each time the slot is reused, so that late events and responses can detect that their connection is
  /// gone.
  package internal(set) var generation: UInt32
  @usableFromInline var flags: ConnectionFlags = []

  /// The handler's state. Set with `keep`.
  package internal(set) var payload = ConnectionPayload.undecided

  /// Received and not yet decoded: [inputStart, input.count).
  var input = OutBuffer.fallible
  var inputStart = 0
  /// The responses of this batch, which the handler appends.
  @usableFromInline
  package var output = OutBuffer.fallible
  /// The bytes being sent: [sent, sending.count). When this buffer is empty, it is swapped with `output`.
  @usableFromInline
  var sending = OutBuffer.fallible
  @usableFromInline
  var sent = 0
  /// All bytes that the socket has accepted.
  var sentTotal = 0
  var receivedTotal = 0
  /// The size of the values that `output` refers to without a copy. Nonzero only while the handler serves the
  /// connection.
  @usableFromInline package internal(set) var referencedBytes = 0

  /// Requests passed to other threads whose responses are still pending.
  @usableFromInline package var deferredResponses: Int32 = 0
  /// Those of the deferred responses whose calls wait in one of the handler's own queues.
  package private(set) var queuedCalls: Int32 = 0
  /// Calls that wait for another client's action. They delay neither later requests nor the connection's close, so
  /// their service must be notified of the close.
  package private(set) var parkedCalls: Int32 = 0
  /// The backlog at which decoding stops. It is 0 while a response is streamed in chunks or the connection is held, so
  /// that `mayRespond` needs no extra test.
  @usableFromInline var backlogLimit: Int
  private(set) var backlogLimitOfConnection: Int
  @usableFromInline let deferredLimit: Int32

  /// When the connection expires on the coarse clock; 0 for never. The flags determine the reason.
  var deadline_ms: UInt64 = 0
  /// Bytes of requests and responses that the handler holds outside these buffers.
  package var heldBytes = 0
  /// The bytes currently charged to the memory budget.
  var chargedBytes = 0
  /// The number of pending bytes when the deadline was set. A change counts as progress.
  var waitingMark = 0
  /// When the peer was found to have closed its side with a request pending; 0 if it has not.
  var left_ms: UInt64 = 0
  /// For balancing: the work done since the last sweep, and the time before which the connection must not move.
  var work = 0
  var noMoveUntil_ms: UInt64 = 0
  var references: OutputReferences?
  /// epoll: the events that are currently registered.
  var interest: UInt32 = 0
  /// The TLS state, which this record retains. Nil for a plaintext connection.
  var secure: Unmanaged<SecureConnection>?
  /// See `PeerAddress.source`.
  package internal(set) var source: UInt64 = 0
  /// The connection that carries this inner connection. Nil once the outer connection has closed.
  var outer: ConnectionPointer?
  var innerCount: Int32 = 0
  /// It is last, because a get does not touch it.
  package internal(set) var client = ClientActivity()

  /// The socket for queries about the client. Not for sending.
  var socket: Int32 { outer?.pointee.descriptor ?? descriptor }

  init(descriptor: Int32, slot: UInt32, generation: UInt32, limits: ReactorLimits) {
    self.descriptor = descriptor
    self.slot = slot
    self.generation = generation
    backlogLimit = limits.outputBacklog
    backlogLimitOfConnection = limits.outputBacklog
    deferredLimit = limits.deferredResponses
  }

  /// Response bytes that the socket has not accepted yet.
  @inlinable package var backlog: Int { output.count &+ referencedBytes &+ sending.count &- sent }

  /// Whether another request may be decoded. If not, the handler returns the number of bytes consumed so far. The rest
  /// is buffered and passed again when the backlog has drained.
  @inlinable @inline(__always)
  package var mayRespond: Bool { backlog < backlogLimit && deferredResponses < deferredLimit }

  /// Accepted over the connection limit. The handler must respond with an error and call `finish()`.
  package var isOverLimit: Bool { flags.contains(.overLimit) }

  /// Marks the protocol as detected, which lifts the deadline for the first bytes.
  package mutating func greet() { if !flags.contains(.greeted), !isFinishing { enter(.serving) } }

  /// Stops reading, and closes the connection once `output` and the deferred responses have been sent.
  package mutating func finish() { if !isFinishing { enter(.finishing) } }

  /// Closes the connection without sending another byte. Use it when output was lost, so that the peer would misread
  /// the rest.
  package mutating func breakOff() {
    finish()
    flags.insert(.broken)
  }

  /// True after `finish()`. The handler must then stop decoding.
  @inlinable package var isFinishing: Bool { flags.rawValue & ConnectionFlags.ending.rawValue != 0 }

  /// Nothing more is sent or received.
  mutating func die() { if phase != .dead { enter(.dead) } }

  /// Counts a request to which another thread will respond through the mailbox.
  @inlinable package mutating func deferResponse() { deferredResponses &+= 1 }

  /// Counts a call that the handler has queued. Like a deferred response, it delays a close and counts toward the limit.
  package mutating func beginWait() {
    queuedCalls &+= 1
    deferredResponses &+= 1
  }

  package mutating func endWait() {
    queuedCalls &-= 1
    deferredResponses &-= 1
  }

  /// Counts a parked call, which is one whose reply address `isPatient`. False if the connection is at its limit.
  package mutating func parkCall() -> Bool {
    // The limit does not apply to gRPC: each of its calls has a stream, which the memory budget has already admitted.
    if case .grpc = payload {} else if parkedCalls >= deferredLimit { return false }
    parkedCalls += 1
    return true
  }

  /// Call when a parked call was rejected immediately, or when its response has arrived.
  package mutating func endParkedCall() { parkedCalls -= 1 }

  /// Begins a response that is streamed in chunks. Until `endStreaming`, the handler's `receive` is called for the next
  /// chunk whenever the previous one has drained. Shutdown waits for it as for a deferred response.
  package mutating func beginStreaming() {
    guard !isProducing else { return invalidTransition("to a second streaming answer") }
    flags.insert(.producing)
    backlogLimit = 0
    deferredResponses &+= 1
  }

  /// While it is set, drained output causes no call of `receive`. It applies only to a streamed response.
  package var awaitsChunk: Bool {
    get { flags.contains(.awaitsChunk) }
    set { if newValue, isProducing { flags.insert(.awaitsChunk) } else { flags.remove(.awaitsChunk) } }
  }

  package mutating func endStreaming() {
    guard isProducing else { return invalidTransition("to the end of no streaming answer") }
    flags.remove([.producing, .awaitsChunk])
    if !flags.contains(.held) { backlogLimit = backlogLimitOfConnection }
    deferredResponses &-= 1
  }

  /// The handler has consumed part of a request and waits for the rest. An EOF now truncates the request, and a peer
  /// that stalls is disconnected.
  package var isUnfinished: Bool {
    get { flags.contains(.unfinished) }
    set { if newValue { flags.insert(.unfinished) } else { flags.remove(.unfinished) } }
  }

  /// Stops reading and decoding until `release`, so that later requests wait for the response to the current one.
  package mutating func hold() {
    flags.insert(.held)
    backlogLimit = 0
  }

  package mutating func release() {
    flags.remove(.held)
    if !isProducing { backlogLimit = backlogLimitOfConnection }
  }

  /// Changes the backlog limit. A connection that is blocked by a limit of 0 stays blocked.
  mutating func limitBacklog(to bytes: Int) {
    if backlogLimit != 0 { backlogLimit = bytes }
    backlogLimitOfConnection = bytes
  }

  /// Whether more may be appended to the output.
  @inlinable package var hasRoom: Bool { backlog < backlogLimit }

  /// Stops reading until the output has mostly drained, and then calls the handler's `receive`, even without new input.
  /// For a handler that has more to send than the output may hold.
  package mutating func pauseUntilDrained() { flags.insert(.paused) }

  /// Like `pauseUntilDrained`, but waits for the whole output.
  package mutating func pauseUntilSent() { flags.formUnion([.paused, .drainsFully]) }

  /// Frees the memory that a discarded response has left in the output.
  package mutating func trimOutput() {
    guard output.capacity > max(4 * output.count, 4 << 10), referencedBytes == 0, !output.isRejected else { return }
    var trimmed = OutBuffer.fallible
    trimmed.append(output.bytes)
    output.free()
    output = trimmed
  }

  /// All bytes that were written for the peer, and those that its host has acknowledged. Makes a system call.
  package var delivery: (written: Int, acknowledged: Int) {
    outer?.pointee.delivery ?? (sentTotal + backlog, sentTotal - Int(nt_unacknowledged_bytes(descriptor)))
  }

  /// Schedules a call of the handler's `receive` in the next turn, even without new input. For a handler that has used
  /// up its time for this turn and has nothing to send yet.
  package mutating func scheduleWork() { flags.insert(.working) }

  /// Copies the first unread bytes without consuming them, and returns their number. Returns 0 for a TLS connection.
  package func peek(into room: UnsafeMutableRawBufferPointer) -> Int {
    guard let start = room.baseAddress, secure == nil else { return 0 }
    return max(0, nt_peek(descriptor, start, room.count))
  }

  /// Whether the transport has work on this connection, which must therefore be touched.
  package var hasNews: Bool {
    !output.isEmpty || !flags.isDisjoint(with: [.finishing, .paused, .drainWanted, .working])
  }

  @inlinable package var isProducing: Bool { flags.contains(.producing) }
  /// Requests a call of the handler's `drained` when the backlog has fallen to `drainMark`.
  @inlinable package mutating func notifyWhenDrained() { flags.insert(.drainWanted) }

  /// The listener's port; 0 for a unix socket. Makes a system call.
  package var localPort: Int32 { nt_local_port(socket) }

  /// The listener's path; empty for TCP. Makes a system call.
  package var localPath: String {
    withUnsafeTemporaryAllocation(of: CChar.self, capacity: 128) { text in
      guard let start = text.baseAddress, nt_local_path(socket, start, 128) > 0 else { return "" }
      return String(cString: start)
    }
  }

  package var isSecure: Bool { (outer?.pointee.secure ?? secure) != nil }

  /// The common name of the client's certificate, if any.
  package var certificateName: [UInt8]? { (outer?.pointee.secure ?? secure)?.takeUnretainedValue().stream?.peerName }

  /// Nothing left to send and nothing to wait for.
  var isQuiet: Bool { backlog == 0 && deferredResponses == 0 }

  /// Whether the connection's output is incomplete or will never be sent.
  package var isBroken: Bool { !flags.isDisjoint(with: [.broken, .dead]) || output.isRejected }
  package var isOver: Bool { isFinishing && isQuiet }

  mutating func freeBuffers() {
    input.free()
    output.free()
    sending.free()
    secure?.takeUnretainedValue().freeBuffers()
  }

  /// Whether the client may use this protocol. False if ALPN negotiated another one.
  package func allowsProtocol(_ wanted: ApplicationProtocol) -> Bool {
    guard let chosen = secure?.takeUnretainedValue().stream?.chosenProtocol else { return true }
    return chosen == wanted.rawValue
  }
}
