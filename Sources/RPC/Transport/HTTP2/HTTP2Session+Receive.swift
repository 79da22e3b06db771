// Parses received bytes into frames, wherever they are split. All input is untrusted: RFC 9113 defines the valid frames
// and the errors for invalid ones. A frame, at most 16 KiB, is processed once it is complete. DATA is processed as it
// arrives.
import NeedletailSystem

/// The state of the frame parser.
struct HTTP2ParserState {
  enum Stage {
    case preface
    /// The first frame must be SETTINGS.
    case settings
    case frames
  }

  var stage = Stage.preface
  /// The start of an incomplete frame; for DATA, only its header.
  var rest = OutBuffer.fallible
  /// Within a DATA frame: its stream, or 0 if the data is discarded, and the remaining bytes of data and of padding.
  var isInData = false
  var stream: UInt32 = 0
  var dataLeft = 0
  var paddingLeft = 0
  var isEnd = false
}

extension HTTP2Session {
  /// Processes received bytes. Returns false after a connection error, for which a GOAWAY has been appended.
  package func feed(_ bytes: UnsafeRawBufferPointer) -> Bool {
    if _slowPath(state.pointee.isBroken) { return false }
    guard let start = bytes.baseAddress else { return true }
    state.pointee.budget.lastReceived_ms = state.pointee.pool.pointee.now_ms
    do throws(HTTP2Violation) { try read(start, start + bytes.count) } catch { return leave(error.code, error.why) }
    if _slowPath(state.pointee.budget.isExhausted) { return leave(.enhanceYourCalm, state.pointee.budget.why) }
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
        guard end - at >= HTTP2FrameHeader.byteCount else { return keep(at, end) }
        let head = HTTP2FrameHeader(at)
        let size = try wantedBytes(head)
        guard end - at >= size else { return keep(at, end) }
        try take(head, at + HTTP2FrameHeader.byteCount)
        at += size
      }
    }
  }

  /// The bytes of the frame that must have arrived before it can be processed.
  @inline(__always)
  private func wantedBytes(_ head: HTTP2FrameHeader) throws(HTTP2Violation) -> Int {
    guard head.length <= FrameCuts.frameSize else {
      throw HTTP2Violation(.frameSizeError, "a frame of more than 16 KiB")
    }
    if head.kind == HTTP2Kind.data {
      return HTTP2FrameHeader.byteCount &+ (head.has(HTTP2Flag.padded) && head.length > 0 ? 1 : 0)
    }
    return HTTP2FrameHeader.byteCount &+ head.length
  }

  private func keep(_ at: UnsafeRawPointer, _ end: UnsafeRawPointer) { state.pointee.reading.rest.append(at, end - at) }

  /// Continues an incomplete frame or preface, and returns the new input position.
  private func readRest(_ at: UnsafeRawPointer, _ end: UnsafeRawPointer) throws(HTTP2Violation) -> UnsafeRawPointer {
    let missing = try restWanted() - state.pointee.reading.rest.count
    let count = min(missing, end - at)
    state.pointee.reading.rest.append(at, count)
    guard !state.pointee.reading.rest.isRejected else { throw HTTP2Violation(.internalError, "out of memory") }
    // Once the header is complete, the frame may need more bytes.
    if let start = state.pointee.reading.rest.start, try restWanted() == state.pointee.reading.rest.count {
      if state.pointee.reading.stage == .preface {
        guard HTTP2Preface.match(state.pointee.reading.rest.bytes) == .matched else {
          throw HTTP2Violation(.protocolError, "invalid connection preface")
        }
        state.pointee.reading.stage = .settings
      } else {
        try take(HTTP2FrameHeader(start), UnsafeRawPointer(start) + HTTP2FrameHeader.byteCount)
      }
      state.pointee.reading.rest.removeAll()
      if state.pointee.reading.rest.capacity > 1 << 10 { state.pointee.reading.rest.free() }
    }
    return at + count
  }

  private func restWanted() throws(HTTP2Violation) -> Int {
    if state.pointee.reading.stage == .preface { return HTTP2Preface.byteCount }
    guard state.pointee.reading.rest.count >= HTTP2FrameHeader.byteCount, let start = state.pointee.reading.rest.start
    else { return HTTP2FrameHeader.byteCount }
    return try wantedBytes(HTTP2FrameHeader(start))
  }

  @inline(__always)
  private func take(_ head: HTTP2FrameHeader, _ payload: UnsafeRawPointer) throws(HTTP2Violation) {
    if _fastPath(state.pointee.block.stream == 0 && state.pointee.reading.stage == .frames) {
      if head.kind == HTTP2Kind.headers { return try takeHeaders(head, payload) }
      if head.kind == HTTP2Kind.data { return try beginData(head, payload) }
    }
    try takeControl(head, payload)
  }

  // MARK: Data

  /// Processes the header of a DATA frame. `readData` consumes the payload.
  private func beginData(_ head: HTTP2FrameHeader, _ payload: UnsafeRawPointer) throws(HTTP2Violation) {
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

  /// Counts the frame, including padding, against both windows. Returns false if its data is to be discarded.
  private func isHeard(_ head: HTTP2FrameHeader) throws(HTTP2Violation) -> Bool {
    // The connection's window limits only the bytes in transit. Buffered bytes have separate limits.
    let window = state.pointee.windows.connection
    state.pointee.windows.receivedBytes &+= head.length
    guard state.pointee.windows.receivedBytes <= window else {
      throw HTTP2Violation(.flowControlError, "DATA exceeds the connection's flow-control window")
    }
    if _slowPath(state.pointee.windows.receivedBytes >= window / 4) { adjustWindows { $0.replenish($1, $2) } }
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
    guard stream.pointee.unconsumed <= state.pointee.windows.streamLimit || head.length == 0 else {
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

  /// Handles the client's END_STREAM.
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
    let done: HTTP2StreamFlags = [.responded, .ending, .messageTooLarge, .bufferLimitExceeded]
    guard stream.pointee.flags.isDisjoint(with: done) else { return consume(stream) }
    stream.pointee.active_ms = state.pointee.pool.pointee.now_ms
    let before = stream.pointee.input.count
    let hasRoom = mayBuffer(bytes.count)
    if hasRoom { stream.pointee.input.append(bytes) }
    guard hasRoom, !stream.pointee.input.isRejected else {
      stream.pointee.input.truncate(to: before)
      stream.pointee.flags.insert(.bufferLimitExceeded)
      discardInput(stream)
      return enqueue(stream)
    }
    state.pointee.waitingBytes += bytes.count
    if _slowPath(stream.pointee.flags.contains(.isHTTP)) { return }
    let length = stream.pointee.nextLength
    if length > state.pointee.pool.pointee.limits.messageBytes {
      stream.pointee.flags.insert(.messageTooLarge)
      return enqueue(stream)
    }
    guard !stream.pointee.needsMore else { return openWindow(stream) }
    if _slowPath(length > Int(state.pointee.pool.pointee.limits.streamWindow) &- GRPCPrefix.byteCount) {
      adjustWindows { $0.received(messageBytes: length + GRPCPrefix.byteCount, $1, $2) }
    }
    if stream.pointee.route.isStream { enqueue(stream) }
  }

  /// Replenishes an open stream's receive window once the client has used half of it.
  func consume(_ stream: HTTP2StreamPointer) {
    let count = stream.pointee.unconsumed
    let half = Int(state.pointee.pool.pointee.limits.streamWindow) / 2
    guard count >= half, stream.pointee.flags.isDisjoint(with: [.clientEnded, .closed]) else { return }
    stream.pointee.unconsumed = 0
    sendWindowUpdate(stream.pointee.id, count)
  }

  // MARK: Closed streams

  /// Throws unless the ID is that of a closed client stream. Frames on idle or server-initiated streams are errors.
  func checkClosed(_ id: UInt32) throws(HTTP2Violation) {
    guard id & 1 == 1, id <= state.pointee.lastStream else {
      throw HTTP2Violation(.protocolError, "a frame on a stream that is not open")
    }
  }
}
