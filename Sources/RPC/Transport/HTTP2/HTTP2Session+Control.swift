// HTTP/2 control frames: all frames other than HEADERS and DATA.
import NeedletailSystem

extension HTTP2Session {
  func takeControl(_ head: HTTP2FrameHeader, _ payload: UnsafeRawPointer) throws(HTTP2Violation) {
    if state.pointee.block.stream != 0, head.kind != HTTP2Kind.continuation {
      throw HTTP2Violation(.protocolError, "a frame within a header block")
    }
    if state.pointee.reading.stage == .settings {
      guard head.kind == HTTP2Kind.settings, !head.has(HTTP2Flag.ack) else {
        throw HTTP2Violation(.protocolError, "the first frame is not SETTINGS")
      }
    }
    switch head.kind {
    case HTTP2Kind.priority:
      try check(head, length: 5)
      guard head.stream != 0 else { throw HTTP2Violation(.protocolError, "PRIORITY on stream 0") }
    case HTTP2Kind.reset: try takeReset(head)
    case HTTP2Kind.settings: try takeSettings(head, payload)
    case HTTP2Kind.pushPromise: throw HTTP2Violation(.protocolError, "PUSH_PROMISE from a client")
    case HTTP2Kind.ping: try takePing(head, payload)
    case HTTP2Kind.goAway:
      try checkConnection(head)
      guard head.length >= 8 else { throw HTTP2Violation(.frameSizeError, "truncated GOAWAY") }
      state.pointee.hasReceivedGoAway = true
    case HTTP2Kind.windowUpdate: try takeWindowUpdate(head, payload)
    case HTTP2Kind.continuation: try takeContinuation(head, payload)
    // Unknown frame types must be ignored.
    default: break
    }
  }

  private func check(_ head: HTTP2FrameHeader, length: Int) throws(HTTP2Violation) {
    guard head.length == length else { throw HTTP2Violation(.frameSizeError, "a frame of the wrong length") }
  }

  private func checkConnection(_ head: HTTP2FrameHeader) throws(HTTP2Violation) {
    guard head.stream == 0 else { throw HTTP2Violation(.protocolError, "connection-level frame with a stream ID") }
  }

  // MARK: Streams

  private func takeReset(_ head: HTTP2FrameHeader) throws(HTTP2Violation) {
    try check(head, length: 4)
    guard let stream = stream(head.stream) else { return try checkClosed(head.stream) }
    if !stream.pointee.isResetExpected { countWastedReset() }
    closed(stream)
  }

  /// Counts a reset that wasted work against the client's rate limit.
  func countWastedReset() {
    state.pointee.budget.reset(state.pointee.pool.pointee.now_ms, state.pointee.pool.pointee.limits)
  }

  private func takeWindowUpdate(_ head: HTTP2FrameHeader, _ payload: UnsafeRawPointer) throws(HTTP2Violation) {
    try check(head, length: 4)
    let size = Int(payload.bigEndian32() & UInt32(HTTP2FrameHeader.numberMax))
    if head.stream == 0 {
      guard size > 0 else { throw HTTP2Violation(.protocolError, "WINDOW_UPDATE with increment 0") }
      state.pointee.sendWindow += size
      guard state.pointee.sendWindow <= HTTP2FrameHeader.numberMax else {
        throw HTTP2Violation(.flowControlError, "a window of more than 2 GiB")
      }
      return
    }
    guard let stream = stream(head.stream) else { return try checkClosed(head.stream) }
    guard size > 0 else { return reset(stream, .protocolError) }
    stream.pointee.credit += size
    guard sendWindow(stream) <= HTTP2FrameHeader.numberMax else { return reset(stream, .flowControlError) }
    if stream.pointee.heldBytes > 0 { startSending(stream) }
  }

  // MARK: The connection

  private func takePing(_ head: HTTP2FrameHeader, _ payload: UnsafeRawPointer) throws(HTTP2Violation) {
    try checkConnection(head)
    try check(head, length: 8)
    guard !head.has(HTTP2Flag.ack) else { return state.pointee.budget.pinged_ms = 0 }
    let pool = state.pointee.pool
    state.pointee.budget.ping(pool.pointee.now_ms, hasStreams: state.pointee.openCount > 0, pool.pointee.limits)
    appendFrame(HTTP2Kind.ping, HTTP2Flag.ack, 0, 8).copyMemory(from: payload, byteCount: 8)
  }

  private func takeSettings(_ head: HTTP2FrameHeader, _ payload: UnsafeRawPointer) throws(HTTP2Violation) {
    try checkConnection(head)
    if head.has(HTTP2Flag.ack) {
      try check(head, length: 0)
      let waitingBytes = state.pointee.waitingBytes
      return state.pointee.windows.acknowledged(waitingBytes: waitingBytes)
    }
    guard head.length % HTTP2Setting.byteCount == 0 else { throw HTTP2Violation(.frameSizeError, "truncated SETTINGS") }
    var window = state.pointee.initialSendWindow
    for at in stride(from: 0, to: head.length, by: HTTP2Setting.byteCount) {
      let number = UInt16(bigEndian: payload.loadUnaligned(fromByteOffset: at, as: UInt16.self))
      let value = Int(payload.bigEndian32(at + 2))
      switch number {
      case HTTP2Setting.headerTableSize: state.pointee.headerEncoder.setTable(bytesMax: value)
      case HTTP2Setting.enablePush, HTTP2Setting.noPriorities:
        guard value <= 1 else { throw HTTP2Violation(.protocolError, "a setting that is neither 0 nor 1") }
      case HTTP2Setting.initialWindow:
        guard value <= HTTP2FrameHeader.numberMax else {
          throw HTTP2Violation(.flowControlError, "a window of more than 2 GiB")
        }
        window = value
      case HTTP2Setting.frameSize:
        // The value is only validated: the server never sends a frame larger than the minimum.
        guard value >= FrameCuts.frameSize, value < 1 << 24 else {
          throw HTTP2Violation(.protocolError, "invalid SETTINGS_MAX_FRAME_SIZE")
        }
      default: break
      }
    }
    if window != state.pointee.initialSendWindow { try setInitialWindow(window) }
    _ = appendFrame(HTTP2Kind.settings, HTTP2Flag.ack, 0, 0)
    state.pointee.reading.stage = .frames
    // The client has now proved that it speaks HTTP/2.
    state.pointee.connection.pointee.greet()
    state.pointee.budget.settings(state.pointee.pool.pointee.now_ms, state.pointee.pool.pointee.limits)
  }

  /// Changes the initial window, and with it every stream's window. Runs once per frame, even if the setting is
  /// repeated.
  private func setInitialWindow(_ size: Int) throws(HTTP2Violation) {
    state.pointee.initialSendWindow = size
    var next = firstOpen
    while let stream = next {
      next = open(after: stream)
      guard sendWindow(stream) <= HTTP2FrameHeader.numberMax else {
        throw HTTP2Violation(.flowControlError, "a window of more than 2 GiB")
      }
      if stream.pointee.heldBytes > 0 { startSending(stream) }
    }
  }

  // MARK: Sending control frames

  /// Appends a frame and returns where its payload goes.
  func appendFrame(_ kind: UInt8, _ flags: UInt8, _ stream: UInt32, _ length: Int) -> UnsafeMutableRawPointer {
    let connection = state.pointee.connection
    let target = connection.pointee.output.reserve(HTTP2FrameHeader.byteCount + length)
    connection.pointee.output.advance(HTTP2FrameHeader.byteCount + length)
    HTTP2FrameHeader.store(length, kind, flags, stream, to: target)
    return target + HTTP2FrameHeader.byteCount
  }

  private func append(_ kind: UInt8, _ stream: UInt32, _ number: UInt32) {
    appendFrame(kind, 0, stream, 4).storeBytes(of: number.bigEndian, as: UInt32.self)
  }

  func sendWindowUpdate(_ stream: UInt32, _ size: Int) {
    append(HTTP2Kind.windowUpdate, stream, UInt32(truncatingIfNeeded: size))
  }

  /// A reset with an error is attributed to the client, and counts as if the client had reset the stream.
  func sendReset(_ stream: UInt32, _ code: HTTP2Error) {
    append(HTTP2Kind.reset, stream, code.rawValue)
    if code != .none { countWastedReset() }
  }

  func sendSettings(_ limits: HTTP2Limits) {
    sendSettings([
      (HTTP2Setting.concurrentStreams, limits.streams),
      (HTTP2Setting.initialWindow, UInt32(state.pointee.windows.advertised)),
      (HTTP2Setting.headerListSize, UInt32(limits.headerListBytes)),
      // The server keeps no priority tree.
      (HTTP2Setting.noPriorities, 1),
    ])
  }

  func sendSettings(_ settings: [(UInt16, UInt32)]) {
    state.pointee.windows.sentSettings()
    var target = appendFrame(HTTP2Kind.settings, 0, 0, settings.count * HTTP2Setting.byteCount)
    for (number, value) in settings {
      target.storeBytes(of: number.bigEndian, as: UInt16.self)
      target.storeBytes(of: value.bigEndian, toByteOffset: 2, as: UInt32.self)
      target += HTTP2Setting.byteCount
    }
  }
}
