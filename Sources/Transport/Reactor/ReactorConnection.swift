// One connection's record: trivial memory in the reactor's table, reached by pointer, never counted.
//
// The handler sees it while it decodes; the transport owns its life. A request that is wholly there is decoded in place
// in the receive buffer; only an unfinished rest is copied into `input`.

import CNeedletail

@usableFromInline
package struct ConnectionFlags: OptionSet, Sendable {
  @usableFromInline package let rawValue: UInt32
  @inlinable package init(rawValue: UInt32) { self.rawValue = rawValue }

  /// The handler has more whole requests in `input` than it may answer now: reading stops until the answers drain.
  @usableFromInline static var paused: Self { Self(rawValue: 1 << 0) }
  /// Phases that were reached: see `ConnectionPhase`, which alone sets them.
  static var finishing: Self { Self(rawValue: 1 << 1) }
  static var lingering: Self { Self(rawValue: 1 << 2) }
  static var dead: Self { Self(rawValue: 1 << 3) }
  static var greeted: Self { Self(rawValue: 1 << 8) }
  /// Finishing, or beyond that.
  @inlinable static var ending: Self { Self(rawValue: 1 << 1 | 1 << 2 | 1 << 3) }
  /// The peer has sent its last byte.
  static var peerFinished: Self { Self(rawValue: 1 << 4) }
  /// In the transport's list of connections to look after at the end of the batch.
  static var touched: Self { Self(rawValue: 1 << 5) }
  /// Accepted over the connection limit: the handler answers its first request with an error.
  static var overLimit: Self { Self(rawValue: 1 << 6) }
  /// In the list of connections whose stashed requests go on in the next batch.
  static var resumed: Self { Self(rawValue: 1 << 7) }
  /// io_uring: a receive is armed, a send is in the kernel, a cancel of the receive is on its way.
  static var receiving: Self { Self(rawValue: 1 << 9) }
  static var sendInFlight: Self { Self(rawValue: 1 << 10) }
  static var cancelling: Self { Self(rawValue: 1 << 11) }
  /// An answer is being streamed in chunks: no request is decoded before it is whole, and the handler is called again
  /// whenever what it made has drained.
  @usableFromInline static var producing: Self { Self(rawValue: 1 << 12) }
  /// The handler wants to be told when the output has left; in the list of those whose output has.
  @usableFromInline static var drainWanted: Self { Self(rawValue: 1 << 13) }
  static var drained: Self { Self(rawValue: 1 << 14) }
  /// The handler holds a part of a request: the deadline for its rest runs.
  static var unfinished: Self { Self(rawValue: 1 << 15) }
  /// What is in `input` waits for an answer, however much has drained.
  static var held: Self { Self(rawValue: 1 << 16) }
  /// Ends at once: nothing more is sent.
  static var broken: Self { Self(rawValue: 1 << 17) }
  /// The handler's `receive` is called again in the next turn; what comes is read meanwhile.
  static var working: Self { Self(rawValue: 1 << 18) }
  /// It holds much of its requests while memory is short: nothing more of them is read.
  static var crowded: Self { Self(rawValue: 1 << 19) }
  /// It may finish the request that it has begun, so that not all wait for each other.
  static var excused: Self { Self(rawValue: 1 << 21) }
  /// Nothing has happened on it since the last look.
  static var idle: Self { Self(rawValue: 1 << 20) }
  /// Its bytes are enciphered, or may be: what is received and sent goes by `secure`.
  static var secure: Self { Self(rawValue: 1 << 22) }
  /// Its last output was large, so the next is built in a buffer of the pool.
  static var borrows: Self { Self(rawValue: 1 << 23) }
  /// It is to move to another reactor; and nothing but the kernel keeps it from doing so.
  static var wantsMove: Self { Self(rawValue: 1 << 24) }
  static var moving: Self { Self(rawValue: 1 << 25) }
  /// It has no socket: see `ConnectionTable+Inner`.
  static var inner: Self { Self(rawValue: 1 << 26) }
}

@usableFromInline
package typealias ConnectionPointer = UnsafeMutablePointer<ReactorConnection>

@usableFromInline
package struct ReactorConnection {
  let descriptor: Int32
  package internal(set) var slot: UInt32
  /// Counts the occupants of the slot, so that late events and answers find out that theirs has gone.
  package internal(set) var generation: UInt32
  @usableFromInline var flags: ConnectionFlags = []

  /// Of the handler; `keep` changes it.
  package internal(set) var payload = ConnectionPayload.undecided

  /// Received and not yet decoded: [inputStart, input.count).
  var input = OutBuffer.refusable
  var inputStart = 0
  /// Answers of this batch, appended by the handler.
  @usableFromInline
  package var output = OutBuffer.refusable
  /// Answers that the kernel is taking: [sent, sending.count). The two buffers swap when this one is empty.
  @usableFromInline
  var sending = OutBuffer.refusable
  @usableFromInline
  var sent = 0
  /// Values that belong in `output` and have not been copied. Only while the handler serves the connection.
  @usableFromInline package internal(set) var referencedBytes = 0

  /// Requests handed to other threads whose answers have not come back.
  @usableFromInline package var deferredAnswers: Int32 = 0
  /// Calls that wait for what others do. They hold back neither further requests nor the connection's end; who serves
  /// them must hear of it.
  package private(set) var parkedCalls: Int32 = 0
  /// 0 while an answer is streamed in chunks, so that `mayAnswer` needs to look at nothing more.
  @usableFromInline var backlogLimit: Int
  private(set) var backlogLimitOfConnection: Int
  @usableFromInline let deferredLimit: Int32

  /// Coarse milliseconds after which the connection is given up, 0 = none; why is told by the flags.
  var deadline_ms: UInt64 = 0
  /// What the handler holds of the connection's requests and answers, besides these buffers.
  package var heldBytes = 0
  /// What the budget of all connections has it down for.
  var countedBytes = 0
  /// What waited when the deadline was set: while that stays the same there is no progress.
  var waitingMark = 0
  /// When the peer was found to have sent its last while it waits for something, 0 = it has not.
  var left_ms: UInt64 = 0
  /// For balancing: its work since the last sweep, and until when it is not moved.
  var work = 0
  var staysUntil_ms: UInt64 = 0
  var references: OutputReferences?
  /// epoll: the interest that the kernel has now.
  var interest: UInt32 = 0
  /// What it has for TLS, where it speaks that; its record holds it.
  var secure: Unmanaged<SecureConnection>?
  /// What limits by address count it under: the peer's IPv4 address or IPv6 network; 0 for unix sockets and ::1.
  package internal(set) var source: UInt64 = 0
  /// Of an inner connection: the one that carries it, until that has closed.
  var outer: ConnectionPointer?
  var innerCount: Int32 = 0

  /// For questions about the client. Nothing is sent on it.
  var socket: Int32 { outer?.pointee.descriptor ?? descriptor }

  init(descriptor: Int32, slot: UInt32, generation: UInt32, limits: ReactorLimits) {
    self.descriptor = descriptor
    self.slot = slot
    self.generation = generation
    backlogLimit = limits.outputBacklog
    backlogLimitOfConnection = limits.outputBacklog
    deferredLimit = limits.deferredAnswers
  }

  /// Answer bytes the peer has not taken.
  @inlinable package var backlog: Int { output.count &+ referencedBytes &+ sending.count &- sent }

  /// True while another request may be decoded. A handler that finds it false returns what it consumed so far; the rest
  /// is kept and comes again when the backlog has drained.
  @inlinable @inline(__always)
  package var mayAnswer: Bool { backlog < backlogLimit && deferredAnswers < deferredLimit }

  /// Accepted although the server has all the connections it may have: answer with an error and `finish()`.
  package var isOverLimit: Bool { flags.contains(.overLimit) }

  /// The protocol is known: the deadline for the first bytes no longer applies.
  package mutating func greet() { if !flags.contains(.greeted), !isFinishing { enter(.serving) } }

  /// Ends the connection after what is in `output` (and deferred answers) has been sent. Input is no longer read.
  package mutating func finish() { if !isFinishing { enter(.finishing) } }

  /// Ends the connection without another byte: something is lost that the peer would take what follows for.
  package mutating func breakOff() {
    finish()
    flags.insert(.broken)
  }

  /// True after `finish()`: a handler stops decoding.
  @inlinable package var isFinishing: Bool { flags.rawValue & ConnectionFlags.ending.rawValue != 0 }

  /// Nothing more is sent or received.
  mutating func die() { if phase != .dead { enter(.dead) } }

  /// Counts a request that another thread will answer through the mailbox.
  @inlinable package mutating func deferAnswer() { deferredAnswers &+= 1 }

  /// Counts a parked call, one whose answer's address `isPatient`; false where the connection has as many as it may.
  package mutating func parkCall() -> Bool {
    // Each gRPC call has a stream, which the memory budget has admitted.
    if case .grpc = payload {} else if parkedCalls >= deferredLimit { return false }
    parkedCalls += 1
    return true
  }

  /// A parked call was refused at once, or its answer has come.
  package mutating func endParkedCall() { parkedCalls -= 1 }

  /// An answer begins that is streamed in chunks, each made when the one before has drained: the handler's `receive` is
  /// called for them, until `endStreaming`. A stop waits for it as for a deferred answer.
  package mutating func beginStreaming() {
    guard !isProducing else { return refuseStep("to a second streaming answer") }
    flags.insert(.producing)
    backlogLimit = 0
    deferredAnswers &+= 1
  }

  package mutating func endStreaming() {
    guard isProducing else { return refuseStep("to the end of no streaming answer") }
    flags.remove(.producing)
    backlogLimit = backlogLimitOfConnection
    deferredAnswers &-= 1
  }

  /// The handler has consumed a part of a request and waits for its rest: a peer that ends its stream here has broken
  /// off, and one that sends nothing for long is given up.
  package var isUnfinished: Bool {
    get { flags.contains(.unfinished) }
    set { if newValue { flags.insert(.unfinished) } else { flags.remove(.unfinished) } }
  }

  /// Nothing more is read or decoded until `release`: the requests that came wait for the answer to the one before.
  package mutating func hold() {
    flags.insert(.held)
    backlogLimit = 0
  }

  package mutating func release() {
    flags.remove(.held)
    backlogLimit = backlogLimitOfConnection
  }

  /// Where 0 holds it back, it does so still.
  mutating func limitBacklog(to bytes: Int) {
    if backlogLimit != 0 { backlogLimit = bytes }
    backlogLimitOfConnection = bytes
  }

  /// Whether more may be appended to the output.
  @inlinable package var hasRoom: Bool { backlog < backlogLimit }

  /// Has the handler's `receive` called, with or without news, when what is in the output has mostly left; until then
  /// nothing is read. For a handler that has more to send than the output may hold.
  package mutating func pauseUntilDrained() { flags.insert(.paused) }

  /// Has the handler's `receive` called in the next turn, with or without news. For a handler that has looked long enough for
  /// one turn, and found nothing to send yet.
  package mutating func workOn() { flags.insert(.working) }

  /// Copies the first bytes that nobody has read, and returns how many; none of an enciphered connection.
  package func peek(into room: UnsafeMutableRawBufferPointer) -> Int {
    guard let start = room.baseAddress, secure == nil else { return 0 }
    return max(0, nt_peek(descriptor, start, room.count))
  }

  /// Whether the transport has something to do that it may not know of.
  package var hasNews: Bool {
    !output.isEmpty || !flags.isDisjoint(with: [.finishing, .paused, .drainWanted, .working])
  }

  @inlinable package var isProducing: Bool { flags.contains(.producing) }
  /// Has the handler's `drained` called when the answers have left, all but a little.
  @inlinable package mutating func tellDrained() { flags.insert(.drainWanted) }

  /// The listener's port; 0 of a unix socket. Makes a system call.
  package var localPort: Int32 { nt_local_port(socket) }

  /// The listener's path; empty of TCP. Makes a system call.
  package var localPath: String {
    withUnsafeTemporaryAllocation(of: CChar.self, capacity: 128) { text in
      guard let start = text.baseAddress, nt_local_path(socket, start, 128) > 0 else { return "" }
      return String(cString: start)
    }
  }

  /// The other end as text, for logs. Makes a system call.
  package var peerName: String {
    withUnsafeTemporaryAllocation(of: CChar.self, capacity: 96) { text in
      guard let start = text.baseAddress, nt_peer_name(socket, start, 96) >= 0 else { return "?" }
      return String(cString: start)
    }
  }

  /// The common name of the client's certificate; nil where it has none.
  package var certificateName: [UInt8]? { (outer?.pointee.secure ?? secure)?.takeUnretainedValue().stream?.peerName }

  /// Nothing left to send and nothing to wait for.
  var isQuiet: Bool { backlog == 0 && deferredAnswers == 0 }

  /// Its output cannot be trusted, or will never be sent.
  package var isBroken: Bool { !flags.isDisjoint(with: [.broken, .dead]) || output.isRefused }
  package var isOver: Bool { isFinishing && isQuiet }

  mutating func freeBuffers() {
    input.free()
    output.free()
    sending.free()
    secure?.takeUnretainedValue().freeBuffers()
  }

  /// Whether the client may speak this: it may have said over TLS that it would speak another.
  package func maySpeak(_ wanted: ApplicationProtocol) -> Bool {
    guard let chosen = secure?.takeUnretainedValue().stream?.chosenProtocol else { return true }
    return chosen == wanted.rawValue
  }
}
