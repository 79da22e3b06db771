// One connection's HTTP/2 session: RFC 9113's frames, streams and windows over the connection's buffers. HPACK is nghttp2's.
//
// The idea that keeps it simple: what comes is only written down, with its stream (`HTTP2Session+Receive`, `+Heads`, `+Control`),
// and the frontend serves what is ready when all of it has been read. What is sent goes straight into the connection's output
// (`HTTP2Session+Send`): a message is written where its frames will be, with room for their heads (`FrameCuts`). What the client's
// windows do not take is held with its stream until they open.
//
// A client can make the session keep so many open streams, requests that are not served, and answers that it does not take, and
// no more than that: see `HTTP2Limits`. Of what is closed it keeps numbers alone.
import CNghttp2
import CNeedletail
import NeedletailBytes

package struct HTTP2SessionState {
  var connection: ConnectionPointer
  var pool: HTTP2PoolPointer
  /// HPACK's, for what comes.
  let inflater: OpaquePointer
  /// The inflater keeps this pointer. It is the session's own, so that it can name another pool's memory after a move.
  let allocator: UnsafeMutablePointer<nghttp2_mem>

  // What comes.
  var reading = HTTP2Reading()
  var block = HTTP2Block()
  var heads = HTTP2KnownHeads()
  var streams: HTTP2StreamTable
  var abandoned = HTTP2AbandonedStreams()
  /// The highest number of a stream that came, and of one that was taken up.
  var lastStream: UInt32 = 0
  var lastServed: UInt32 = 0
  /// Bytes that the client may send ahead, in all and on a stream; and of the former, those that it does not know to be taken in.
  let connectionWindow: Int
  private(set) var streamWindow: Int
  var receivedBytes = 0
  /// The client knows the settings that it was sent.
  private(set) var isAcknowledged = false

  // What is sent.
  var answers = HTTP2AnswerHeads()
  /// Bytes that the client takes in all, and on a new stream.
  var sendWindow = 65_535
  var firstSendWindow = 65_535
  /// Streams with something to send for which they have a window, the one whose turn it is first.
  var sendingFirst: HTTP2StreamPointer?
  var sendingLast: HTTP2StreamPointer?

  /// Streams with something to serve, oldest first.
  var readyFirst: HTTP2StreamPointer?
  var readyLast: HTTP2StreamPointer?
  /// Streams that are over and not looked at yet.
  var closedFirst: HTTP2StreamPointer?
  var openFirst: HTTP2StreamPointer?
  var openCount: Int { streams.count }
  /// Of requests that are not served yet, of answers that wait for windows.
  var waitingBytes = 0
  var heldBytes = 0
  /// The same without streams whose senders have budgets of their own.
  var heldCallBytes = 0
  /// The frontend's: how many responses are streamed in chunks, and the streams that wait for the output to drain.
  var producing = 0
  var drainWaiters: [UInt32] = []
  var admission = HTTP2Admission()
  /// As in etcd, only with TLS.
  let servesHTTP: Bool
  var hasServedHTTP = false
  /// The open streams with the flag `isHTTP`.
  var httpStreams: [UInt32] = []
  /// Of the message at the end of the output: where its frames are cut.
  var cuts = FrameCuts(start: 0)
  /// No request is taken any more; the client opens no more streams; nothing more is read.
  var isLeaving = false
  var clientLeaves = false
  var isBroken = false
  var budget = HTTP2Budget()
  /// The pool's list of sessions.
  var previous: UnsafeMutablePointer<HTTP2SessionState>?
  var next: UnsafeMutablePointer<HTTP2SessionState>?

  init(
    _ connection: ConnectionPointer, _ pool: HTTP2PoolPointer, _ inflater: OpaquePointer,
    _ allocator: UnsafeMutablePointer<nghttp2_mem>
  ) {
    self.allocator = allocator
    self.connection = connection
    self.pool = pool
    self.inflater = inflater
    servesHTTP = connection.pointee.secure != nil
    streams = HTTP2StreamTable(secret: pool.pointee.secret)
    // Until a client has heard otherwise, it takes windows to be of HTTP/2's first size.
    connectionWindow = max(65_535, Int(pool.pointee.limits.connectionWindow))
    streamWindow = max(65_535, Int(pool.pointee.limits.streamWindow))
    budget.heard_ms = pool.pointee.now_ms
  }

  mutating func acknowledged() {
    isAcknowledged = true
    streamWindow = Int(pool.pointee.limits.streamWindow)
  }
}

/// A trivial handle; `close` once.
package struct HTTP2Session {
  let state: UnsafeMutablePointer<HTTP2SessionState>

  init(_ state: UnsafeMutablePointer<HTTP2SessionState>) { self.state = state }

  package var connection: ConnectionPointer { state.pointee.connection }
  package var openCount: Int { state.pointee.openCount }
  package var producing: Int {
    get { state.pointee.producing }
    nonmutating set { state.pointee.producing = newValue }
  }
  package var hasDrainWaiters: Bool { !state.pointee.drainWaiters.isEmpty }
  package func awaitDrain(_ stream: HTTP2StreamPointer) { state.pointee.drainWaiters.append(stream.pointee.id) }

  package func takeDrainWaiters(into ids: inout [UInt32]) {
    ids.removeAll(keepingCapacity: true)
    swap(&ids, &state.pointee.drainWaiters)
  }

  /// For who writes a message: where its frames are cut.
  @inline(__always)
  package var cuts: UnsafeMutablePointer<FrameCuts>? { withUnsafeMutablePointer(to: &state.pointee.cuts) { $0 } }
  private var limits: HTTP2Limits { state.pointee.pool.pointee.limits }

  /// A server's session on the connection, its SETTINGS on their way. Nil where memory is gone.
  package static func open(_ connection: ConnectionPointer, _ pool: HTTP2PoolPointer) -> HTTP2Session? {
    var made: OpaquePointer?
    let allocator = UnsafeMutablePointer<nghttp2_mem>.allocate(capacity: 1)
    allocator.initialize(to: pool.pointee.memory.pointee.functions.pointee)
    guard nghttp2_hd_inflate_new2(&made, allocator) == 0, let inflater = made else {
      allocator.deallocate()
      return nil
    }
    let state = UnsafeMutablePointer<HTTP2SessionState>.allocate(capacity: 1)
    state.initialize(to: HTTP2SessionState(connection, pool, inflater, allocator))
    let session = HTTP2Session(state)
    session.attach(connection, pool)
    session.sendSettings(pool.pointee.limits)
    let more = state.pointee.connectionWindow - 65_535
    if more > 0 { session.sendWindowUpdate(0, more) }
    return session
  }

  /// Makes the session one of the pool's. Its streams and HPACK's blocks come from malloc, so any pool can take them back.
  package func attach(_ connection: ConnectionPointer, _ pool: HTTP2PoolPointer) {
    (state.pointee.connection, state.pointee.pool) = (connection, pool)
    state.pointee.allocator.pointee = pool.pointee.memory.pointee.functions.pointee
    (state.pointee.previous, state.pointee.next) = (nil, pool.pointee.firstSession)
    pool.pointee.firstSession?.pointee.previous = state
    pool.pointee.firstSession = state
  }

  /// Takes the session off its pool's list.
  package func detach() {
    let pool = state.pointee.pool
    assert(state.pointee.closedFirst == nil)
    if let previous = state.pointee.previous { previous.pointee.next = state.pointee.next }
    if let next = state.pointee.next { next.pointee.previous = state.pointee.previous }
    if pool.pointee.firstSession == state { pool.pointee.firstSession = state.pointee.next }
  }

  /// Frees the session and its open streams. Those that were closed have been taken, and none has an owner.
  package func close() {
    detach()
    while let stream = state.pointee.openFirst {
      assert(stream.pointee.owner == nil)
      unlink(stream)
      release(stream)
    }
    assert(state.pointee.waitingBytes == 0 && state.pointee.heldBytes == 0)
    nghttp2_hd_inflate_del(state.pointee.inflater)
    state.pointee.allocator.deallocate()
    state.pointee.heads.free()
    state.pointee.reading.rest.free()
    state.pointee.streams.free()
    state.deinitialize(count: 1)
    state.deallocate()
  }

  // MARK: What is to be served

  /// By what was sent since the last bytes came: resets that the client made necessary.
  package var hasSpentBudget: Bool { state.pointee.budget.isSpent && !state.pointee.isLeaving }
  package var whatWasSpent: StaticString { state.pointee.budget.why }

  /// Whether requests may be served: the client takes its answers.
  package var mayServe: Bool {
    let held = state.pointee.heldCallBytes
    return held < limits.heldBytes && (held < MemoryBudget.allowance || !state.pointee.pool.pointee.budget.isSpent)
  }

  /// What the budget of all connections is to know.
  package var bytesInMemory: Int {
    state.pointee.waitingBytes &+ state.pointee.heldBytes &+ state.pointee.admission.overheadBytes
  }

  /// Streams with something to serve, one by one; they stay in the queue.
  @inline(__always)
  package var firstReady: HTTP2StreamPointer? { state.pointee.readyFirst }
  @inline(__always)
  package func ready(after stream: HTTP2StreamPointer) -> HTTP2StreamPointer? { stream.pointee.next }

  /// The next stream with something to serve.
  @inline(__always)
  package func nextReady() -> HTTP2StreamPointer? {
    guard let stream = state.pointee.readyFirst else { return nil }
    dequeue(stream)
    return stream
  }

  @inline(__always)
  private func dequeue(_ stream: HTTP2StreamPointer) {
    let (previous, next) = (stream.pointee.previous, stream.pointee.next)
    if let previous { previous.pointee.next = next } else { state.pointee.readyFirst = next }
    if let next { next.pointee.previous = previous } else { state.pointee.readyLast = previous }
    stream.pointee.flags.remove(.queued)
  }

  /// Serves it again later.
  package func putBack(_ stream: HTTP2StreamPointer) {
    guard !stream.pointee.flags.contains(.queued), !stream.pointee.flags.contains(.closed) else { return }
    enqueue(stream)
  }

  func enqueue(_ stream: HTTP2StreamPointer) {
    if stream.pointee.flags.contains(.queued) { return }
    stream.pointee.flags.insert(.queued)
    stream.pointee.next = nil
    stream.pointee.previous = state.pointee.readyLast
    if let last = state.pointee.readyLast { last.pointee.next = stream } else { state.pointee.readyFirst = stream }
    state.pointee.readyLast = stream
  }

  /// The next stream that is over; the caller releases it.
  @inline(__always)
  package func nextClosed() -> HTTP2StreamPointer? {
    guard let stream = state.pointee.closedFirst else { return nil }
    state.pointee.closedFirst = stream.pointee.next
    stream.pointee.next = nil
    return stream
  }

  /// Gives a closed stream's record back.
  package func release(_ stream: HTTP2StreamPointer) {
    forgetInput(stream)
    count(held: -stream.pointee.heldBytes, stream)
    state.pointee.admission.overheadBytes &-= stream.pointee.overheadBytes
    state.pointee.pool.pointee.giveBack(stream)
  }

  /// The open stream with this number.
  package func stream(_ id: UInt32) -> HTTP2StreamPointer? { state.pointee.streams.find(id) }

  func count(held bytes: Int, _ stream: HTTP2StreamPointer) {
    state.pointee.heldBytes += bytes
    if !stream.pointee.route.hasBudget { state.pointee.heldCallBytes += bytes }
  }

  /// The open streams one by one. A look through them ends early where the stream it came to has closed meanwhile.
  package var firstOpen: HTTP2StreamPointer? { state.pointee.openFirst }
  package func open(after stream: HTTP2StreamPointer) -> HTTP2StreamPointer? { stream.pointee.nextOpen }

  /// The reactor's next session.
  package var following: HTTP2Session? { state.pointee.next.map { HTTP2Session($0) } }

  // MARK: Streams' lists

  func link(_ stream: HTTP2StreamPointer) {
    stream.pointee.previousOpen = nil
    stream.pointee.nextOpen = state.pointee.openFirst
    state.pointee.openFirst?.pointee.previousOpen = stream
    state.pointee.openFirst = stream
    state.pointee.streams.add(stream)
  }

  func unlink(_ stream: HTTP2StreamPointer) {
    if let previous = stream.pointee.previousOpen {
      previous.pointee.nextOpen = stream.pointee.nextOpen
    } else {
      state.pointee.openFirst = stream.pointee.nextOpen
    }
    stream.pointee.nextOpen?.pointee.previousOpen = stream.pointee.previousOpen
    stream.pointee.previousOpen = nil
    stream.pointee.nextOpen = nil
    state.pointee.streams.remove(stream)
    if _slowPath(stream.pointee.flags.contains(.sends)) { stopSending(stream) }
  }

  /// Nothing more comes or goes on it.
  func closed(_ stream: HTTP2StreamPointer) {
    unlink(stream)
    if _slowPath(stream.pointee.flags.contains(.isHTTP)) {
      state.pointee.httpStreams.removeAll { $0 == stream.pointee.id }
    }
    if stream.pointee.flags.contains(.queued) { dequeue(stream) }
    stream.pointee.flags.insert(.closed)
    stream.pointee.next = state.pointee.closedFirst
    state.pointee.closedFirst = stream
  }

  // MARK: Requests

  package enum Message {
    /// None is whole.
    case none
    case message(UnsafeRawBufferPointer, isCompressed: Bool)
  }

  /// The oldest message that is whole, in place; `took` ends it.
  @inline(__always)
  package func message(_ stream: HTTP2StreamPointer) -> Message {
    let count = stream.pointee.waitingBytes
    guard count >= GRPCPrefix.byteCount, let start = stream.pointee.input.start else { return .none }
    let prefix = start + stream.pointee.inputStart
    let length = GRPCPrefix.length(prefix)
    guard count &- GRPCPrefix.byteCount >= length else { return .none }
    let body = UnsafeRawBufferPointer(start: prefix + GRPCPrefix.byteCount, count: length)
    return .message(body, isCompressed: prefix.load(as: UInt8.self) != 0)
  }

  /// Whether bytes have come that are no whole message.
  package func hasRest(_ stream: HTTP2StreamPointer) -> Bool { stream.pointee.waitingBytes > 0 }

  /// The message of `count` bytes has been served. A stream that ended with it has forgotten it, and is not counted
  /// twice.
  package func took(_ stream: HTTP2StreamPointer, _ count: Int) {
    guard stream.pointee.waitingBytes > 0 else { return }
    took(bytes: count + GRPCPrefix.byteCount, of: stream)
  }

  package func took(bytes count: Int, of stream: HTTP2StreamPointer) {
    stream.pointee.inputStart += count
    state.pointee.waitingBytes -= count
    if _slowPath(stream.pointee.reservedBytes != 0) { endReservation(stream) }
    if stream.pointee.waitingBytes == 0 {
      stream.pointee.inputStart = 0
      stream.pointee.input.removeAll()
    }
    consume(stream)
  }

  /// What has come of a request is not wanted, or served: its memory is let go.
  package func forgetInput(_ stream: HTTP2StreamPointer) {
    state.pointee.waitingBytes -= stream.pointee.waitingBytes
    if _slowPath(stream.pointee.reservedBytes != 0) { endReservation(stream) }
    stream.pointee.inputStart = 0
    stream.pointee.input.removeAll()
    if _slowPath(stream.pointee.input.capacity > 4 << 10) { stream.pointee.input.free() }
  }

  /// The path of a request that leads nowhere.
  package func path(_ stream: HTTP2StreamPointer) -> String {
    String(decoding: stream.pointee.path.bytes, as: UTF8.self)
  }

  // MARK: The end

  /// Tells the client that no further request is taken; those that were are still answered.
  package func goAway(_ code: HTTP2Error, _ why: StaticString) {
    guard !state.pointee.isLeaving || code != .none else { return }
    state.pointee.isLeaving = true
    let payload = appendFrame(HTTP2Kind.goAway, 0, 0, 8 + why.utf8CodeUnitCount)
    payload.storeBytes(of: state.pointee.lastServed.bigEndian, as: UInt32.self)
    payload.storeBytes(of: code.rawValue.bigEndian, toByteOffset: 4, as: UInt32.self)
    (payload + 8).copyMemory(from: why.utf8Start, byteCount: why.utf8CodeUnitCount)
  }

  /// Gives up requests and answers that stand still, and clients that are not there any more.
  package func lookAtClock() {
    let now = state.pointee.pool.pointee.now_ms
    var next = firstOpen
    while let stream = next {
      next = open(after: stream)
      if stream.pointee.flags.contains(.discardsBody) {
        if state.pointee.isLeaving || now > stream.pointee.active_ms + limits.stall_ms { reset(stream, .none) }
        continue
      }
      let isUnfinished =
        stream.pointee.flags.isDisjoint(with: [.clientEnded, .awaitsWindow])
        && (!stream.pointee.route.isStream || stream.pointee.reservedBytes != 0)
      guard isUnfinished || stream.pointee.heldBytes > 0 || stream.pointee.flags.contains(.ending) else { continue }
      if now > stream.pointee.active_ms + limits.stall_ms { reset(stream, .cancel) }
    }
    if state.pointee.budget.pinged_ms != 0 {
      if now > state.pointee.budget.pinged_ms + limits.keepAliveAnswer_ms { connection.pointee.finish() }
    } else if now > state.pointee.budget.heard_ms + limits.keepAlive_ms {
      state.pointee.budget.pinged_ms = now
      appendFrame(HTTP2Kind.ping, 0, 0, 8).storeBytes(of: 0, as: UInt64.self)
    }
  }

  /// Ends the stream at once, whatever was to be sent on it.
  package func reset(_ stream: HTTP2StreamPointer, _ code: HTTP2Error) {
    guard !stream.pointee.flags.contains(.closed) else { return }
    sendReset(stream.pointee.id, code)
    if !stream.pointee.flags.contains(.clientEnded) { state.pointee.abandoned.add(stream.pointee.id) }
    closed(stream)
  }

  /// Nothing more comes or goes.
  package var isOver: Bool {
    state.pointee.openCount == 0 && (state.pointee.isLeaving || state.pointee.clientLeaves)
  }
}
