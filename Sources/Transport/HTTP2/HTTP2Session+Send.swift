// How answers leave.
import Glibc
import NeedletailBytes

private var frameHeadSize: Int { FrameCuts.headSize }

extension HTTP2Session {
  // MARK: Windows

  /// What the client takes on the stream; below 0 where it has made its windows smaller.
  @inline(__always)
  func sendWindow(_ stream: HTTP2StreamPointer) -> Int {
    state.pointee.firstSendWindow &+ stream.pointee.credit
  }

  func useWindows(_ stream: HTTP2StreamPointer, _ count: Int) {
    state.pointee.sendWindow &-= count
    stream.pointee.credit &-= count
  }

  // MARK: What is held

  /// Moves what may be sent into the connection's output, as far as the connection's backlog allows; the rest when that
  /// has drained. The streams take turns, of a frame each.
  package func pump() {
    let connection = state.pointee.connection
    while true {
      if _slowPath(!connection.pointee.hasRoom) { return connection.pointee.pauseUntilDrained() }
      guard let stream = state.pointee.sendingFirst, state.pointee.sendWindow > 0 else { return }
      stopSending(stream)
      let count = min(sendWindow(stream), state.pointee.sendWindow, stream.pointee.heldBytes, FrameCuts.frameSize)
      // Its client will open the window, or does no longer want it.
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

  /// Puts the stream at the end of the queue of those that send.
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

  // MARK: Answers

  /// Sends the answer's head, where it has not left. False where the stream has gone.
  package func begin(_ stream: HTTP2StreamPointer) -> Bool {
    guard stream.pointee.flags.isDisjoint(with: [.begun, .closed]) else {
      return !stream.pointee.flags.contains(.closed)
    }
    let connection = state.pointee.connection
    let size = headRoom(stream)
    storeHead(stream, to: connection.pointee.output.reserve(size))
    connection.pointee.output.advance(size)
    return true
  }

  /// Bytes of the frame with the answer's head, if it has none yet.
  @inline(__always)
  func headRoom(_ stream: HTTP2StreamPointer) -> Int {
    stream.pointee.flags.contains(.begun) ? 0 : frameHeadSize &+ state.pointee.answers.headBytes
  }

  @inline(__always)
  func storeHead(_ stream: HTTP2StreamPointer, to target: UnsafeMutableRawPointer) {
    let (kind, flags) = (HTTP2Kind.headers, HTTP2Flag.endHeaders)
    HTTP2FrameHead.store(state.pointee.answers.headBytes, kind, flags, stream.pointee.id, to: target)
    state.pointee.answers.storeHead(to: target + frameHeadSize)
    stream.pointee.flags.insert(.begun)
  }

  /// Makes room for a message's heads at the end of the output, and for the answer's own where it has none yet, and returns
  /// where. The message is appended next; then `closeMessage` sends it, or `dropMessage` forgets it. Nothing else is sent
  /// meanwhile.
  @inline(__always)
  package func openMessage(_ stream: HTTP2StreamPointer) -> Int {
    let first = headRoom(stream) &+ frameHeadSize
    let connection = state.pointee.connection
    let at = connection.pointee.output.count
    _ = connection.pointee.output.reserve(first &+ GRPCPrefix.byteCount)
    connection.pointee.output.advance(first &+ GRPCPrefix.byteCount)
    state.pointee.cuts = FrameCuts(start: at &+ first)
    return at
  }

  package func dropMessage(_ at: Int) { state.pointee.connection.pointee.output.truncate(to: at) }

  /// Sends what was appended since `openMessage` as a message of the stream; with `isLast`, and a good end. False where
  /// memory was refused, or it is longer than a message can be: then it is forgotten, and nothing of it is sent.
  package func closeMessage(_ stream: HTTP2StreamPointer, _ at: Int, isLast: Bool) -> Bool {
    let connection = state.pointee.connection
    let first = at &+ headRoom(stream)
    if _slowPath(connection.pointee.output.count > state.pointee.cuts.next) {
      guard connection.pointee.output.count &- first <= FrameLimits.answerBodyBytes else {
        dropMessage(at)
        return false
      }
      state.pointee.cuts.cut(&connection.pointee.output)
    }
    guard let start = connection.pointee.output.start, !stream.pointee.flags.contains(.closed) else {
      let isRefused = connection.pointee.output.isRefused
      dropMessage(at)
      return !isRefused
    }
    let whole = connection.pointee.output.count &- first
    let size = whole &- FrameCuts.headBytes(in: whole)
    GRPCPrefix.store(size &- GRPCPrefix.byteCount, to: start + first + frameHeadSize)
    let sent = place(stream, start + first, size)
    var isBroken = false
    if _slowPath(sent < size) {
      let rest = first + sent / FrameCuts.frameSize * (FrameCuts.frameSize + frameHeadSize)
      isBroken = !hold(stream, rest, size - sent)
      dropMessage(isBroken && sent == 0 ? at : rest)
      if isBroken, sent == 0 { return false }
    }
    if first > at { storeHead(stream, to: start + at) }
    // Within a message nothing can be said: its stream is all that can end.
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

  /// Puts heads before the frames of a message that lies in the output, as many as the windows take, and returns how many of its
  /// bytes these are.
  @inline(__always)
  func place(_ stream: HTTP2StreamPointer, _ start: UnsafeMutableRawPointer, _ size: Int) -> Int {
    // Behind what is held it must wait, too.
    guard _fastPath(stream.pointee.heldBytes == 0) else { return 0 }
    let room = min(state.pointee.sendWindow, sendWindow(stream))
    var (at, sent) = (start, 0)
    while sent < size {
      let count = min(size &- sent, FrameCuts.frameSize)
      guard sent &+ count <= room else { break }
      HTTP2FrameHead.store(count, HTTP2Kind.data, 0, stream.pointee.id, to: at)
      at += frameHeadSize &+ count
      sent &+= count
    }
    useWindows(stream, sent)
    return sent
  }

  /// Sends a message that lies elsewhere. False as of `closeMessage`.
  package func send(_ stream: HTTP2StreamPointer, isLast: Bool, _ write: (inout OutBuffer) -> Void) -> Bool {
    let at = openMessage(stream)
    write(&state.pointee.connection.pointee.output)
    return closeMessage(stream, at, isLast: isLast)
  }

  /// Copies `size` bytes of a message, whose frames begin in the output at `at`, to where they can wait. False where memory was
  /// refused: then none are held.
  func hold(_ stream: HTTP2StreamPointer, _ at: Int, _ size: Int) -> Bool {
    let before = stream.pointee.held.count
    var (from, left) = (at, size)
    while left > 0, let start = state.pointee.connection.pointee.output.start {
      let count = min(left, FrameCuts.frameSize)
      stream.pointee.held.append(start + from + frameHeadSize, count)
      from += frameHeadSize + count
      left -= count
    }
    guard left == 0, !stream.pointee.held.isRefused else {
      stream.pointee.held.truncate(to: before)
      return false
    }
    count(held: size, stream)
    return true
  }

  /// Appends bytes of a message whose head the frontend wrote itself: of one that is streamed in chunks. They wait for
  /// the windows. With `begins` a message's prefix is the first of them. False where memory was refused: then none are
  /// held.
  package func hold(_ stream: HTTP2StreamPointer, begins: Bool, _ write: (inout OutBuffer) -> Void) -> Bool {
    let before = stream.pointee.held.count
    write(&stream.pointee.held)
    guard !stream.pointee.held.isRefused else {
      stream.pointee.held.truncate(to: before)
      return false
    }
    let made = stream.pointee.held.count - before
    if made > 0 { state.pointee.pool.pointee.sentBytes += begins ? made - GRPCPrefix.byteCount : made }
    count(held: made, stream)
    if made > 0 { startSending(stream) }
    return true
  }

  // MARK: Ends

  /// Ends the answer: trailers behind what is held, or an answer that is nothing but its end.
  package func end(_ stream: HTTP2StreamPointer, _ code: UInt32, _ message: String) {
    guard stream.pointee.flags.isDisjoint(with: [.closed, .ending]) else { return }
    stream.pointee.flags.formUnion([.ending, .answered])
    stream.pointee.code = code
    stream.pointee.text.removeAll()
    GRPCText.encode(message, into: &stream.pointee.text)
    forgetInput(stream)
    if stream.pointee.heldBytes == 0 { finish(stream) }
  }

  /// Sends the fields that end the answer. Nothing more comes or goes on the stream.
  func finish(_ stream: HTTP2StreamPointer) {
    if _slowPath(stream.pointee.flags.contains(.isHTTP)) { return finishHTTP(stream) }
    let isWhole = !stream.pointee.flags.contains(.begun)
    if _fastPath(stream.pointee.code == 0 && !isWhole) {
      appendEnd(stream) { $0.appendGoodEnd(to: &$1) }
    } else {
      let (code, text) = (stream.pointee.code, stream.pointee.text.bytes)
      appendEnd(stream) { $0.appendEnd(code, text, isWhole: isWhole, to: &$1) }
    }
    over(stream)
  }

  @inline(__always)
  private func appendEnd(_ stream: HTTP2StreamPointer, _ write: (inout HTTP2AnswerHeads, inout OutBuffer) -> Void) {
    let connection = state.pointee.connection
    let at = connection.pointee.output.count
    _ = connection.pointee.output.reserve(frameHeadSize)
    connection.pointee.output.advance(frameHeadSize)
    write(&state.pointee.answers, &connection.pointee.output)
    state.pointee.budget.hasSent = true
    guard let start = connection.pointee.output.start else { return }
    let length = connection.pointee.output.count &- at &- frameHeadSize
    let flags = HTTP2Flag.endHeaders | HTTP2Flag.endStream
    HTTP2FrameHead.store(length, HTTP2Kind.headers, flags, stream.pointee.id, to: start + at)
  }

  /// The response has been sent in full.
  @inline(__always)
  func over(_ stream: HTTP2StreamPointer) {
    if _slowPath(!stream.pointee.flags.contains(.clientEnded)) { return endedBeforeRequest(stream) }
    closed(stream)
  }

  /// As HTTP and not as gRPC says it: for those who don't speak that.
  package func refuse(_ stream: HTTP2StreamPointer, status: StaticString) {
    guard stream.pointee.flags.isDisjoint(with: [.closed, .ending]) else { return }
    stream.pointee.flags.formUnion([.ending, .answered])
    forgetInput(stream)
    appendEnd(stream) { $0.appendStatus(status, to: &$1) }
    over(stream)
  }
}
