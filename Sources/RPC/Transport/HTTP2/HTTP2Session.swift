// The HTTP/2 session of one connection: the frames, streams and flow control of RFC 9113. nghttp2 only decodes HPACK.
//
// Receiving only records input in its stream (`HTTP2Session+Receive`, `+Heads`, `+Control`). The frontend serves the
// ready streams after all input has been parsed. Responses go straight into the connection's output
// (`HTTP2Session+Send`): a message is written in place, with gaps for its frame headers (`FrameCuts`). Bytes that
// exceed the client's windows are buffered in the stream until the windows open.
//
// `HTTP2Limits` bounds the open streams, unserved requests and unread responses that a client can make the session
// keep. For closed streams, only IDs are kept.
import CNghttp2
import CNeedletail
import NeedletailSystem

package struct HTTP2SessionState {
  var connection: ConnectionPointer
  var pool: HTTP2PoolPointer
  /// The HPACK decoder.
  let inflater: OpaquePointer
  /// The inflater's allocation callbacks. The inflater keeps this pointer, so each session has a separate copy, which
  /// `attach` overwrites when the session moves to another pool.
  let allocator: UnsafeMutablePointer<nghttp2_mem>

  // Receive state.
  var reading = HTTP2ParserState()
  var block = HTTP2Block()
  var heads = HTTP2HeaderCache()
  var streams: HTTP2StreamTable
  var abandoned = HTTP2AbandonedStreams()
  /// The highest stream ID received, and the highest accepted.
  var lastStream: UInt32 = 0
  var lastServed: UInt32 = 0
  var windows: HTTP2Windows

  // Send state.
  var headerEncoder = HTTP2HeaderEncoder()
  /// The connection's send window, and the initial send window of a stream.
  var sendWindow = 65_535
  var initialSendWindow = 65_535
  /// The round-robin queue of streams with buffered bytes to send.
  var sendingFirst: HTTP2StreamPointer?
  var sendingLast: HTTP2StreamPointer?

  /// Streams with something to serve, oldest first.
  var readyFirst: HTTP2StreamPointer?
  var readyLast: HTTP2StreamPointer?
  /// Closed streams that the frontend has not released yet.
  var closedFirst: HTTP2StreamPointer?
  var openFirst: HTTP2StreamPointer?
  var openCount: Int { streams.count }
  /// The bytes of unserved requests, and of responses that wait for a window.
  var waitingBytes = 0
  var heldBytes = 0
  /// `heldBytes` without the streams that have their own backpressure.
  var heldCallBytes = 0
  /// For the frontend: the number of responses being streamed in chunks, and the streams that wait for the output to
  /// drain.
  var producing = 0
  var drainWaiters: [UInt32] = []
  var admission = HTTP2Admission()
  /// Whether the session also serves requests that are not gRPC. As in etcd, that requires TLS.
  let servesHTTP: Bool
  var hasServedHTTP = false
  /// The open streams with the flag `isHTTP`.
  var httpStreams: [UInt32] = []
  /// The frame boundaries of the message at the end of the output.
  var cuts = FrameCuts(start: 0)
  /// The server has sent GOAWAY; the client has sent GOAWAY; a connection error has stopped all reading.
  var isLeaving = false
  var hasReceivedGoAway = false
  var isBroken = false
  var budget = HTTP2RateLimiter()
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
    windows = HTTP2Windows(pool.pointee.limits)
    budget.lastReceived_ms = pool.pointee.now_ms
  }
}

/// A trivial handle; call `close` once.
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

  /// The frame boundaries, for the code that writes a message.
  @inline(__always)
  package var cuts: UnsafeMutablePointer<FrameCuts>? { withUnsafeMutablePointer(to: &state.pointee.cuts) { $0 } }
  private var limits: HTTP2Limits { state.pointee.pool.pointee.limits }

  /// Creates a server session on the connection and queues its SETTINGS. Nil if allocation failed.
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
    let more = state.pointee.windows.connection - 65_535
    if more > 0 { session.sendWindowUpdate(0, more) }
    return session
  }

  /// Adds the session to a pool. Its streams and HPACK blocks come from malloc, so any pool can recycle them.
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

  /// Frees the session and its open streams. All closed streams must have been released, and no stream may have an
  /// owner.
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

  // MARK: Ready streams

  /// Whether the client is over a rate limit and has not been sent GOAWAY. This can become true after `feed`, because
  /// the server's resets with an error also count against the client.
  package var hasExceededRateLimit: Bool { state.pointee.budget.isExhausted && !state.pointee.isLeaving }
  package var exceededLimit: StaticString { state.pointee.budget.why }

  /// Whether more requests may be served. False while too many response bytes are blocked by flow control.
  package var mayServe: Bool {
    let held = state.pointee.heldCallBytes
    return held < limits.heldBytes && (held < MemoryBudget.allowance || !state.pointee.pool.pointee.budget.isExhausted)
  }

  package var hasUnreadBytes: Bool { state.pointee.heldBytes > 0 }

  /// Keeps the stream's unread bytes from making other calls wait, because a slot bounds them. They still count toward
  /// the memory budget.
  package func exemptFromCallLimit(_ stream: HTTP2StreamPointer) {
    assert(stream.pointee.heldBytes == 0)
    stream.pointee.route.hasBudget = true
  }

  /// The bytes to charge to the shared memory budget.
  package var bytesInMemory: Int {
    max(state.pointee.waitingBytes, state.pointee.windows.chargedBytes) &+ state.pointee.heldBytes
      &+ state.pointee.admission.overheadBytes
  }

  /// Iterates over the ready streams without dequeuing them.
  @inline(__always)
  package var firstReady: HTTP2StreamPointer? { state.pointee.readyFirst }
  @inline(__always)
  package func ready(after stream: HTTP2StreamPointer) -> HTTP2StreamPointer? { stream.pointee.next }

  /// Dequeues the next ready stream.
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

  /// Requeues the stream, to be served later.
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

  /// The next closed stream. The caller must release it.
  @inline(__always)
  package func nextClosed() -> HTTP2StreamPointer? {
    guard let stream = state.pointee.closedFirst else { return nil }
    state.pointee.closedFirst = stream.pointee.next
    stream.pointee.next = nil
    return stream
  }

  /// Returns a closed stream's record to the pool.
  package func release(_ stream: HTTP2StreamPointer) {
    discardInput(stream)
    if _slowPath(stream.pointee.heldBytes > 0) {
      count(held: -stream.pointee.heldBytes, stream)
      // Other calls may wait for these bytes, and the client need not send another frame.
      connection.pointee.scheduleWork()
    }
    state.pointee.admission.overheadBytes &-= stream.pointee.overheadBytes
    state.pointee.pool.pointee.giveBack(stream)
  }

  /// The open stream with this ID.
  package func stream(_ id: UInt32) -> HTTP2StreamPointer? { state.pointee.streams.find(id) }

  func count(held bytes: Int, _ stream: HTTP2StreamPointer) {
    state.pointee.heldBytes += bytes
    if !stream.pointee.route.hasBudget { state.pointee.heldCallBytes += bytes }
  }

  /// Iterates over the open streams. The iteration ends early if its current stream has closed.
  package var firstOpen: HTTP2StreamPointer? { state.pointee.openFirst }
  package func open(after stream: HTTP2StreamPointer) -> HTTP2StreamPointer? { stream.pointee.nextOpen }

  /// The reactor's next session.
  package var following: HTTP2Session? { state.pointee.next.map { HTTP2Session($0) } }

  // MARK: Stream lists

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

  /// Moves the stream to the closed list. Nothing more is sent or received on it.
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
    /// No message is complete.
    case none
    case message(UnsafeRawBufferPointer, isCompressed: Bool)
  }

  /// The oldest complete message, in place. `took` consumes it.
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

  /// Whether unconsumed request bytes remain, such as an incomplete message.
  package func hasRest(_ stream: HTTP2StreamPointer) -> Bool { stream.pointee.waitingBytes > 0 }

  /// Consumes a served message of `count` bytes. Does nothing if the stream ended meanwhile and has discarded its
  /// input.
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

  /// Discards the stream's buffered request bytes, which are served or no longer needed.
  package func discardInput(_ stream: HTTP2StreamPointer) {
    state.pointee.waitingBytes -= stream.pointee.waitingBytes
    if _slowPath(stream.pointee.reservedBytes != 0) { endReservation(stream) }
    if _slowPath(stream.pointee.input.capacity > 4 << 10) { stream.pointee.input.free() }
    if _fastPath(stream.pointee.pending.isEmpty) { stream.pointee.input.removeAll() }
    stream.pointee.inputStart = stream.pointee.input.count
  }

  /// The message of a pending call, for the log. It is empty if it was compressed, or was large and has been discarded.
  package func pendingMessage(_ stream: HTTP2StreamPointer) -> UnsafeRawBufferPointer {
    let bytes = stream.pointee.input.bytes
    guard bytes.count >= GRPCPrefix.byteCount, bytes[0] == 0, let start = bytes.baseAddress else {
      return UnsafeRawBufferPointer(start: nil, count: 0)
    }
    return UnsafeRawBufferPointer(rebasing: bytes.dropFirst(GRPCPrefix.byteCount).prefix(GRPCPrefix.length(start)))
  }

  /// The path of a request that has no route.
  package func path(_ stream: HTTP2StreamPointer) -> String {
    String(decoding: stream.pointee.path.bytes, as: UTF8.self)
  }

  // MARK: Shutdown and timeouts

  /// Sends GOAWAY. New streams are no longer accepted, but accepted ones are still served.
  package func goAway(_ code: HTTP2Error, _ why: StaticString) {
    guard !state.pointee.isLeaving || code != .none else { return }
    state.pointee.isLeaving = true
    let payload = appendFrame(HTTP2Kind.goAway, 0, 0, 8 + why.utf8CodeUnitCount)
    payload.storeBytes(of: state.pointee.lastServed.bigEndian, as: UInt32.self)
    payload.storeBytes(of: code.rawValue.bigEndian, toByteOffset: 4, as: UInt32.self)
    (payload + 8).copyMemory(from: why.utf8Start, byteCount: why.utf8CodeUnitCount)
  }

  /// Resets stalled streams, shrinks the windows, sends keepalive pings, and closes the connection if a ping times out.
  package func checkTimeouts() {
    let now = state.pointee.pool.pointee.now_ms
    if state.pointee.windows.hasGrown { adjustWindows { $0.review($1, $2) } }
    var next = firstOpen
    while let stream = next {
      next = open(after: stream)
      if stream.pointee.flags.contains(.discardsBody) {
        if state.pointee.isLeaving || now > stream.pointee.active_ms + limits.stall_ms { reset(stream, .none) }
        continue
      }
      let isUnfinished =
        stream.pointee.flags.isDisjoint(with: [.clientEnded, .awaitsWindow])
        && (!stream.pointee.route.isStream || awaitsLargeMessage(stream))
      guard isUnfinished || stream.pointee.heldBytes > 0 || stream.pointee.flags.contains(.ending) else { continue }
      if now > stream.pointee.active_ms + limits.stall_ms { reset(stream, .cancel) }
    }
    if state.pointee.budget.pinged_ms != 0 {
      if now > state.pointee.budget.pinged_ms + limits.keepAliveTimeout_ms { connection.pointee.finish() }
    } else if now > state.pointee.budget.lastReceived_ms + limits.keepAlive_ms {
      state.pointee.budget.pinged_ms = now
      appendFrame(HTTP2Kind.ping, 0, 0, 8).storeBytes(of: 0, as: UInt64.self)
    }
  }

  /// Resets the stream immediately and drops its unsent data.
  package func reset(_ stream: HTTP2StreamPointer, _ code: HTTP2Error) {
    guard !stream.pointee.flags.contains(.closed) else { return }
    sendReset(stream.pointee.id, code)
    if !stream.pointee.flags.contains(.clientEnded) { state.pointee.abandoned.add(stream.pointee.id) }
    closed(stream)
  }

  /// Either side has sent GOAWAY, and no stream is open.
  package var isOver: Bool {
    state.pointee.openCount == 0 && (state.pointee.isLeaving || state.pointee.hasReceivedGoAway)
  }
}
