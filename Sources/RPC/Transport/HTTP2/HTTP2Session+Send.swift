// Sends HTTP/2 responses under flow control.
import Glibc
import NeedletailSystem

private var frameHeaderSize: Int { FrameCuts.headSize }

extension HTTP2Session {
  // MARK: Windows

  /// The stream's send window. It can be negative after the client has reduced the initial window.
  @inline(__always)
  func sendWindow(_ stream: HTTP2StreamPointer) -> Int {
    state.pointee.initialSendWindow &+ stream.pointee.credit
  }

  /// Whether response bytes wait for the stream's own window.
  package func isBlocked(_ stream: HTTP2StreamPointer) -> Bool {
    stream.pointee.heldBytes > 0 && sendWindow(stream) <= 0
  }

  func useWindows(_ stream: HTTP2StreamPointer, _ count: Int) {
    state.pointee.sendWindow &-= count
    stream.pointee.credit &-= count
  }

  // MARK: Buffered responses

  /// Moves buffered response bytes into the connection's output, as far as the windows and the backlog limit allow. The
  /// rest follows when the output has drained. Streams are served round-robin, one frame each.
  package func pump() {
    let connection = state.pointee.connection
    while true {
      if _slowPath(!connection.pointee.hasRoom) { return connection.pointee.pauseUntilDrained() }
      guard let stream = state.pointee.sendingFirst, state.pointee.sendWindow > 0 else { return }
      stopSending(stream)
      let count = min(sendWindow(stream), state.pointee.sendWindow, stream.pointee.heldBytes, FrameCuts.frameSize)
      // The stream's window is closed. A WINDOW_UPDATE queues the stream again.
      guard count > 0 else { continue }
      sendHeld(stream, count)
      if stream.pointee.heldBytes > 0 {
        startSending(stream)
      } else if stream.pointee.flags.contains(.ending) {
        finish(stream)
      }
    }
  }

  private func sendHeld(_ stream: HTTP2StreamPointer, _ count: Int) {
    guard let held = stream.pointee.held.start else { return }
    let frame = appendFrame(HTTP2Kind.data, 0, stream.pointee.id, count)
    frame.copyMemory(from: held + stream.pointee.heldStart, byteCount: count)
    useWindows(stream, count)
    state.pointee.budget.hasSent = true
    stream.pointee.active_ms = state.pointee.pool.pointee.now_ms
    stream.pointee.heldStart += count
    self.count(held: -count, stream)
    if stream.pointee.heldBytes == 0 {
      stream.pointee.heldStart = 0
      stream.pointee.held.removeAll()
      if stream.pointee.held.capacity > 64 << 10 { stream.pointee.held.free() }
    } else if stream.pointee.heldStart > 256 << 10, stream.pointee.heldStart > stream.pointee.heldBytes {
      stream.pointee.held.removeFirst(stream.pointee.heldStart)
      stream.pointee.heldStart = 0
    }
  }

  /// Appends the stream to the send queue.
  func startSending(_ stream: HTTP2StreamPointer) {
    guard stream.pointee.flags.isDisjoint(with: [.sends, .closed]) else { return }
    stream.pointee.flags.insert(.sends)
    stream.pointee.nextSending = nil
    stream.pointee.previousSending = state.pointee.sendingLast
    if let last = state.pointee.sendingLast {
      last.pointee.nextSending = stream
    } else {
      state.pointee.sendingFirst = stream
    }
    state.pointee.sendingLast = stream
  }

  func stopSending(_ stream: HTTP2StreamPointer) {
    stream.pointee.flags.remove(.sends)
    let (previous, next) = (stream.pointee.previousSending, stream.pointee.nextSending)
    if let previous { previous.pointee.nextSending = next } else { state.pointee.sendingFirst = next }
    if let next { next.pointee.previousSending = previous } else { state.pointee.sendingLast = previous }
  }

  // MARK: Responses

  /// Sends the response headers unless they have been sent. False if the stream is closed.
  package func begin(_ stream: HTTP2StreamPointer) -> Bool {
    guard stream.pointee.flags.isDisjoint(with: [.begun, .closed]) else {
      return !stream.pointee.flags.contains(.closed)
    }
    let connection = state.pointee.connection
    let size = headersFrameBytes(stream)
    storeHeaders(stream, to: connection.pointee.output.reserve(size))
    connection.pointee.output.advance(size)
    return true
  }

  /// The size of the response's HEADERS frame; 0 if it has been sent.
  @inline(__always)
  func headersFrameBytes(_ stream: HTTP2StreamPointer) -> Int {
    stream.pointee.flags.contains(.begun) ? 0 : frameHeaderSize &+ state.pointee.headerEncoder.headBytes
  }

  @inline(__always)
  func storeHeaders(_ stream: HTTP2StreamPointer, to target: UnsafeMutableRawPointer) {
    let (kind, flags) = (HTTP2Kind.headers, HTTP2Flag.endHeaders)
    HTTP2FrameHeader.store(state.pointee.headerEncoder.headBytes, kind, flags, stream.pointee.id, to: target)
    state.pointee.headerEncoder.storeHeaders(to: target + frameHeaderSize)
    stream.pointee.flags.insert(.begun)
  }

  /// Reserves space in the output for the DATA frame header and the message prefix, and for the response headers if
  /// they are unsent. Returns the offset of that space. The caller appends the message, and then sends it with
  /// `closeMessage` or discards it with `dropMessage`. Nothing else may be sent in between.
  @inline(__always)
  package func openMessage(_ stream: HTTP2StreamPointer) -> Int {
    let first = headersFrameBytes(stream) &+ frameHeaderSize
    let connection = state.pointee.connection
    let at = connection.pointee.output.count
    _ = connection.pointee.output.reserve(first &+ GRPCPrefix.byteCount)
    connection.pointee.output.advance(first &+ GRPCPrefix.byteCount)
    state.pointee.cuts = FrameCuts(start: at &+ first)
    return at
  }

  package func dropMessage(_ at: Int) { state.pointee.connection.pointee.output.truncate(to: at) }

  /// Sends the bytes appended since `openMessage` as one message. With `isLast`, OK trailers follow. Returns false if
  /// allocation failed or the message is too large; none of it is sent then.
  package func closeMessage(_ stream: HTTP2StreamPointer, _ at: Int, isLast: Bool) -> Bool {
    let connection = state.pointee.connection
    let first = at &+ headersFrameBytes(stream)
    if _slowPath(connection.pointee.output.count > state.pointee.cuts.next) {
      guard connection.pointee.output.count &- first <= FrameLimits.responseBodyBytes else {
        dropMessage(at)
        return false
      }
      state.pointee.cuts.cut(&connection.pointee.output)
    }
    guard let start = connection.pointee.output.start, !stream.pointee.flags.contains(.closed) else {
      let isRejected = connection.pointee.output.isRejected
      dropMessage(at)
      return !isRejected
    }
    let whole = connection.pointee.output.count &- first
    let size = whole &- FrameCuts.headBytes(in: whole)
    GRPCPrefix.store(size &- GRPCPrefix.byteCount, to: start + first + frameHeaderSize)
    let sent = place(stream, start + first, size)
    var isBroken = false
    if _slowPath(sent < size) {
      let rest = first + sent / FrameCuts.frameSize * (FrameCuts.frameSize + frameHeaderSize)
      isBroken = !hold(stream, rest, size - sent)
      dropMessage(isBroken && sent == 0 ? at : rest)
      if isBroken, sent == 0 { return false }
    }
    if first > at { storeHeaders(stream, to: start + at) }
    // An error cannot be reported in the middle of a message, so the stream must be reset.
    if _slowPath(isBroken) {
      reset(stream, .internalError)
      return true
    }
    noteSent(size &- GRPCPrefix.byteCount, on: stream)
    if isLast { stream.pointee.flags.insert(.ending) }
    if _slowPath(stream.pointee.heldBytes > 0) {
      startSending(stream)
      pump()
    } else if isLast {
      finish(stream)
    }
    return true
  }

  @inline(__always)
  func noteSent(_ messageBytes: Int, on stream: HTTP2StreamPointer) {
    state.pointee.pool.pointee.sentBytes &+= messageBytes
    stream.pointee.active_ms = state.pointee.pool.pointee.now_ms
    state.pointee.budget.hasSent = true
  }

  /// Writes the DATA frame headers of a message that is in the output, for as many frames as the windows allow. Returns
  /// the number of message bytes in those frames.
  @inline(__always)
  func place(_ stream: HTTP2StreamPointer, _ start: UnsafeMutableRawPointer, _ size: Int) -> Int {
    // The message must not overtake bytes that are already buffered.
    guard _fastPath(stream.pointee.heldBytes == 0) else { return 0 }
    let room = min(state.pointee.sendWindow, sendWindow(stream))
    var (at, sent) = (start, 0)
    while sent < size {
      let count = min(size &- sent, FrameCuts.frameSize)
      guard sent &+ count <= room else { break }
      HTTP2FrameHeader.store(count, HTTP2Kind.data, 0, stream.pointee.id, to: at)
      at += frameHeaderSize &+ count
      sent &+= count
    }
    useWindows(stream, sent)
    return sent
  }

  /// Sends the message that `write` appends. The result is that of `closeMessage`.
  package func send(_ stream: HTTP2StreamPointer, isLast: Bool, _ write: (inout OutBuffer) -> Void) -> Bool {
    let at = openMessage(stream)
    write(&state.pointee.connection.pointee.output)
    return closeMessage(stream, at, isLast: isLast)
  }

  /// Copies `size` bytes of a message, whose frames start at offset `at` of the output, to the stream's `held` buffer.
  /// Returns false, with nothing copied, if allocation failed.
  func hold(_ stream: HTTP2StreamPointer, _ at: Int, _ size: Int) -> Bool {
    let before = stream.pointee.held.count
    var (from, left) = (at, size)
    while left > 0, let start = state.pointee.connection.pointee.output.start {
      let count = min(left, FrameCuts.frameSize)
      stream.pointee.held.append(start + from + frameHeaderSize, count)
      from += frameHeaderSize + count
      left -= count
    }
    guard left == 0, !stream.pointee.held.isRejected else {
      stream.pointee.held.truncate(to: before)
      return false
    }
    count(held: size, stream)
    return true
  }

  /// Buffers a chunk of a streamed message until the windows allow sending it. The frontend writes the message prefix
  /// itself; `begins` means that the chunk starts with it. Returns false, with nothing buffered, if allocation failed.
  package func hold(_ stream: HTTP2StreamPointer, begins: Bool, _ write: (inout OutBuffer) -> Void) -> Bool {
    let before = stream.pointee.held.count
    write(&stream.pointee.held)
    guard !stream.pointee.held.isRejected else {
      stream.pointee.held.truncate(to: before)
      return false
    }
    let made = stream.pointee.held.count - before
    if made > 0 { state.pointee.pool.pointee.sentBytes += begins ? made - GRPCPrefix.byteCount : made }
    count(held: made, stream)
    if made > 0 { startSending(stream) }
    return true
  }

  // MARK: Ending a response

  /// Ends the response with trailers after any buffered bytes, or with a Trailers-Only response if nothing has been
  /// sent.
  package func end(_ stream: HTTP2StreamPointer, _ code: UInt32, _ message: String) {
    guard stream.pointee.flags.isDisjoint(with: [.closed, .ending]) else { return }
    stream.pointee.flags.formUnion([.ending, .responded])
    stream.pointee.code = code
    stream.pointee.text.removeAll()
    GRPCText.encode(message, into: &stream.pointee.text)
    discardInput(stream)
    if stream.pointee.heldBytes == 0 { finish(stream) }
  }

  /// Sends the trailers and closes the stream.
  func finish(_ stream: HTTP2StreamPointer) {
    if _slowPath(stream.pointee.flags.contains(.isHTTP)) { return finishHTTP(stream) }
    let isWhole = !stream.pointee.flags.contains(.begun)
    if _fastPath(stream.pointee.code == 0 && !isWhole) {
      appendEnd(stream) { $0.appendOKTrailers(to: &$1) }
    } else {
      let (code, text) = (stream.pointee.code, stream.pointee.text.bytes)
      appendEnd(stream) { $0.appendEnd(code, text, isWhole: isWhole, to: &$1) }
    }
    over(stream)
  }

  @inline(__always)
  private func appendEnd(_ stream: HTTP2StreamPointer, _ write: (inout HTTP2HeaderEncoder, inout OutBuffer) -> Void) {
    let connection = state.pointee.connection
    let at = connection.pointee.output.count
    _ = connection.pointee.output.reserve(frameHeaderSize)
    connection.pointee.output.advance(frameHeaderSize)
    write(&state.pointee.headerEncoder, &connection.pointee.output)
    state.pointee.budget.hasSent = true
    guard let start = connection.pointee.output.start else { return }
    let length = connection.pointee.output.count &- at &- frameHeaderSize
    let flags = HTTP2Flag.endHeaders | HTTP2Flag.endStream
    HTTP2FrameHeader.store(length, HTTP2Kind.headers, flags, stream.pointee.id, to: start + at)
  }

  /// Closes a stream whose response has been sent in full. `endedBeforeRequest` handles a request that is still open.
  @inline(__always)
  func over(_ stream: HTTP2StreamPointer) {
    if _slowPath(!stream.pointee.flags.contains(.clientEnded)) { return endedBeforeRequest(stream) }
    closed(stream)
  }

  /// Rejects a request with a bare HTTP status, for clients that do not speak gRPC.
  package func reject(_ stream: HTTP2StreamPointer, status: StaticString) {
    guard stream.pointee.flags.isDisjoint(with: [.closed, .ending]) else { return }
    stream.pointee.flags.formUnion([.ending, .responded])
    discardInput(stream)
    appendEnd(stream) { $0.appendStatus(status, to: &$1) }
    over(stream)
  }
}
