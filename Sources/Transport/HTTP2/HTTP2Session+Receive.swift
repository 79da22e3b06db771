// Cuts what comes into frames, however it was cut on its way. Every byte is a stranger's: RFC 9113 says what a frame may be, and
// what becomes of who sends another. Frames are taken in whole, which is 16 KiB at most; of DATA what there is.
import NeedletailBytes

/// How far the reading has come.
struct HTTP2Reading {
  enum Stage {
    case preface
    /// The first frame must be SETTINGS.
    case settings
    case frames
  }

  var stage = Stage.preface
  /// The beginning of a frame whose rest is to come; of DATA its head.
  var rest = OutBuffer.refusable
  /// Within a DATA frame: whose it is, 0 = nobody's any more, what is to come of it, and of its padding.
  var isInData = false
  var stream: UInt32 = 0
  var dataLeft = 0
  var paddingLeft = 0
  var isEnd = false
}

extension HTTP2Session {
  /// Takes received bytes in. False where the session can't go on; its client has been told why.
  package func feed(_ bytes: UnsafeRawBufferPointer) -> Bool {
    if _slowPath(state.pointee.isBroken) { return false }
    guard let start = bytes.baseAddress else { return true }
    state.pointee.budget.heard_ms = state.pointee.pool.pointee.now_ms
    do throws(HTTP2Violation) { try read(start, start + bytes.count) } catch { return leave(error.code, error.why) }
    if _slowPath(state.pointee.budget.isSpent) { return leave(.enhanceYourCalm, state.pointee.budget.why) }
    return true
  }

  private func leave(_ code: HTTP2Error, _ why: StaticString) -> Bool {
    goAway(code, why)
    state.pointee.isBroken = true
    return false
  }

  private func read(_ start: UnsafeRawPointer, _ end: UnsafeRawPointer) throws(HTTP2Violation) {
    var at = start
    while at < end {
      if state.pointee.reading.isInData {
        at = readData(at, end)
      } else if _slowPath(!state.pointee.reading.rest.isEmpty || state.pointee.reading.stage == .preface) {
        at = try readRest(at, end)
      } else {
        guard end - at >= HTTP2FrameHead.byteCount else { return keep(at, end) }
        let head = HTTP2FrameHead(at)
        let size = try wantedBytes(head)
        guard end - at >= size else { return keep(at, end) }
        try take(head, at + HTTP2FrameHead.byteCount)
        at += size
      }
    }
  }

  /// What must be there before anything is done with the frame.
  @inline(__always)
  private func wantedBytes(_ head: HTTP2FrameHead) throws(HTTP2Violation) -> Int {
    guard head.length <= FrameCuts.frameSize else {
      throw HTTP2Violation(.frameSizeError, "a frame of more than 16 KiB")
    }
    if head.kind == HTTP2Kind.data {
      return HTTP2FrameHead.byteCount &+ (head.has(HTTP2Flag.padded) && head.length > 0 ? 1 : 0)
    }
    return HTTP2FrameHead.byteCount &+ head.length
  }

  private func keep(_ at: UnsafeRawPointer, _ end: UnsafeRawPointer) { state.pointee.reading.rest.append(at, end - at) }

  /// Goes on with the frame, or the preface, whose beginning has come, and returns how far.
  private func readRest(_ at: UnsafeRawPointer, _ end: UnsafeRawPointer) throws(HTTP2Violation) -> UnsafeRawPointer {
    let missing = try restWanted() - state.pointee.reading.rest.count
    let count = min(missing, end - at)
    state.pointee.reading.rest.append(at, count)
    guard !state.pointee.reading.rest.isRefused else { throw HTTP2Violation(.internalError, "out of memory") }
    // With its head, the frame may want more.
    if let start = state.pointee.reading.rest.start, try restWanted() == state.pointee.reading.rest.count {
      if state.pointee.reading.stage == .preface {
        guard HTTP2Preface.match(state.pointee.reading.rest.bytes) == .matched else {
          throw HTTP2Violation(.protocolError, "invalid connection preface")
        }
        state.pointee.reading.stage = .settings
      } else {
        try take(HTTP2FrameHead(start), UnsafeRawPointer(start) + HTTP2FrameHead.byteCount)
      }
      state.pointee.reading.rest.removeAll()
      if state.pointee.reading.rest.capacity > 1 << 10 { state.pointee.reading.rest.free() }
    }
    return at + count
  }

  private func restWanted() throws(HTTP2Violation) -> Int {
    if state.pointee.reading.stage == .preface { return HTTP2Preface.byteCount }
    guard state.pointee.reading.rest.count >= HTTP2FrameHead.byteCount, let start = state.pointee.reading.rest.start
    else { return HTTP2FrameHead.byteCount }
    return try wantedBytes(HTTP2FrameHead(start))
  }

  @inline(__always)
  private func take(_ head: HTTP2FrameHead, _ payload: UnsafeRawPointer) throws(HTTP2Violation) {
    if _fastPath(state.pointee.block.stream == 0 && state.pointee.reading.stage == .frames) {
      if head.kind == HTTP2Kind.headers { return try takeHeaders(head, payload) }
      if head.kind == HTTP2Kind.data { return try beginData(head, payload) }
    }
    try takeControl(head, payload)
  }

  // MARK: Data

  /// Whose it is, and how much. Its bytes come next.
  private func beginData(_ head: HTTP2FrameHead, _ payload: UnsafeRawPointer) throws(HTTP2Violation) {
    var (length, padding) = (head.length, 0)
    if _slowPath(head.has(HTTP2Flag.padded)) {
      guard length > 0 else { throw HTTP2Violation(.frameSizeError, "DATA without the length of its padding") }
      padding = Int(payload.load(as: UInt8.self))
      length -= 1
      guard padding <= length else { throw HTTP2Violation(.protocolError, "padding exceeds the DATA payload") }
      length -= padding
    }
    let isHeard = try isHeard(head)
    state.pointee.reading.isInData = true
    state.pointee.reading.stream = isHeard ? head.stream : 0
    state.pointee.reading.dataLeft = length
    state.pointee.reading.paddingLeft = padding
    state.pointee.reading.isEnd = head.has(HTTP2Flag.endStream)
    if length &+ padding == 0 { endData() }
  }

  /// Counts the frame against both windows, which padding fills, too.
  private func isHeard(_ head: HTTP2FrameHead) throws(HTTP2Violation) -> Bool {
    // The connection's window is for what is on its way; what waits here has limits of its own.
    let window = state.pointee.connectionWindow
    state.pointee.receivedBytes &+= head.length
    guard state.pointee.receivedBytes <= window else {
      throw HTTP2Violation(.flowControlError, "DATA exceeds the connection's flow-control window")
    }
    if _slowPath(state.pointee.receivedBytes >= window / 2) {
      sendWindowUpdate(0, state.pointee.receivedBytes)
      state.pointee.receivedBytes = 0
    }
    guard let stream = stream(head.stream) else {
      try checkClosed(head.stream)
      guard state.pointee.abandoned.contains(head.stream) else {
        throw HTTP2Violation(.streamClosed, "DATA on a closed stream")
      }
      return false
    }
    guard !stream.pointee.flags.contains(.clientEnded) else {
      reset(stream, .streamClosed)
      return false
    }
    stream.pointee.unconsumed &+= head.length
    guard stream.pointee.unconsumed <= state.pointee.streamWindow || head.length == 0 else {
      reset(stream, .flowControlError)
      return false
    }
    return true
  }

  private func readData(_ at: UnsafeRawPointer, _ end: UnsafeRawPointer) -> UnsafeRawPointer {
    let count = min(state.pointee.reading.dataLeft, end - at)
    if count > 0, state.pointee.reading.stream != 0, let stream = stream(state.pointee.reading.stream) {
      take(stream, UnsafeRawBufferPointer(start: at, count: count))
    }
    let padding = min(state.pointee.reading.paddingLeft, end - at - count)
    state.pointee.reading.dataLeft &-= count
    state.pointee.reading.paddingLeft &-= padding
    if state.pointee.reading.dataLeft | state.pointee.reading.paddingLeft == 0 { endData() }
    return at + count + padding
  }

  private func endData() {
    state.pointee.reading.isInData = false
    guard state.pointee.reading.isEnd, state.pointee.reading.stream != 0,
      let stream = stream(state.pointee.reading.stream)
    else { return }
    ended(stream)
  }

  /// The client has sent its last.
  func ended(_ stream: HTTP2StreamPointer) {
    stream.pointee.flags.insert(.clientEnded)
    if _slowPath(stream.pointee.flags.contains(.discardsBody)) { return endDiscardedBody(stream) }
    let announced = stream.pointee.announcedBytes
    if _slowPath(announced >= 0 && announced != stream.pointee.receivedBytes) { return reset(stream, .protocolError) }
    enqueue(stream)
  }

  private func take(_ stream: HTTP2StreamPointer, _ bytes: UnsafeRawBufferPointer) {
    stream.pointee.receivedBytes &+= bytes.count
    // Discarded bytes do not count as progress, so they cannot keep the stream open.
    let done: HTTP2StreamFlags = [.answered, .ending, .messageTooLarge, .tooMuchWaiting]
    guard stream.pointee.flags.isDisjoint(with: done) else { return consume(stream) }
    stream.pointee.active_ms = state.pointee.pool.pointee.now_ms
    let before = stream.pointee.input.count
    let hasRoom = mayBuffer(bytes.count)
    if hasRoom { stream.pointee.input.append(bytes) }
    guard hasRoom, !stream.pointee.input.isRefused else {
      stream.pointee.input.truncate(to: before)
      stream.pointee.flags.insert(.tooMuchWaiting)
      forgetInput(stream)
      return enqueue(stream)
    }
    state.pointee.waitingBytes += bytes.count
    if _slowPath(stream.pointee.flags.contains(.isHTTP)) { return }
    if stream.pointee.nextLength > state.pointee.pool.pointee.limits.messageBytes {
      stream.pointee.flags.insert(.messageTooLarge)
      return enqueue(stream)
    }
    if stream.pointee.needsMore {
      openWindow(stream)
    } else if stream.pointee.route.isStream {
      enqueue(stream)
    }
  }

  /// Lets the client of a stream that goes on send more, once it has used up half of what it may.
  func consume(_ stream: HTTP2StreamPointer) {
    let count = stream.pointee.unconsumed
    let half = Int(state.pointee.pool.pointee.limits.streamWindow) / 2
    guard count >= half, stream.pointee.flags.isDisjoint(with: [.clientEnded, .closed]) else { return }
    stream.pointee.unconsumed = 0
    sendWindowUpdate(stream.pointee.id, count)
  }

  // MARK: Closed streams

  /// On a stream that is none yet, or that only a server could open, nothing may come.
  func checkClosed(_ id: UInt32) throws(HTTP2Violation) {
    guard id & 1 == 1, id <= state.pointee.lastStream else {
      throw HTTP2Violation(.protocolError, "a frame on a stream that is not open")
    }
  }
}
