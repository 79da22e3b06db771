// HEADERS and CONTINUATION frames: opens streams, and decodes HPACK with nghttp2.
//
// Every header block is decoded, even for a rejected stream, because it may change the table that later blocks refer
// to.
import CNghttp2
import NeedletailSystem

extension HTTP2Session {
  func takeHeaders(_ head: HTTP2FrameHeader, _ payload: UnsafeRawPointer) throws(HTTP2Violation) {
    var fragment = UnsafeRawBufferPointer(start: payload, count: head.length)
    if _slowPath(head.flags & (HTTP2Flag.padded | HTTP2Flag.priority) != 0) { fragment = try unpadded(head, fragment) }
    let stream = try listener(head)
    let isEnd = head.has(HTTP2Flag.endStream)
    if head.has(HTTP2Flag.endHeaders), let known = state.pointee.heads.find(fragment) {
      // The cache holds only request headers, so it does not apply to trailers.
      if let stream, !stream.pointee.flags.contains(.hasHead) {
        if _slowPath(known.hasToken) { stream.pointee.token.append(state.pointee.heads.token.bytes) }
        return began(stream, known, isEnd: isEnd)
      }
    }
    state.pointee.block = HTTP2Block(stream: head.stream, isEnd: isEnd, isIgnored: stream == nil)
    try decode(fragment, isWhole: head.has(HTTP2Flag.endHeaders), isFirst: true)
  }

  /// The fragment without its padding and priority fields. Priorities are ignored.
  private func unpadded(
    _ head: HTTP2FrameHeader, _ payload: UnsafeRawBufferPointer
  ) throws(HTTP2Violation) -> UnsafeRawBufferPointer {
    var (from, end) = (0, payload.count)
    if head.has(HTTP2Flag.padded) {
      guard let padding = payload.first else { throw HTTP2Violation(.frameSizeError, "truncated HEADERS") }
      from = 1
      end -= Int(padding)
    }
    if head.has(HTTP2Flag.priority) {
      from += 5
      guard from <= payload.count else { throw HTTP2Violation(.frameSizeError, "truncated HEADERS") }
    }
    guard from <= end else { throw HTTP2Violation(.protocolError, "padding exceeds the HEADERS payload") }
    return UnsafeRawBufferPointer(rebasing: payload[from..<end])
  }

  /// The stream that receives the fields: a new one, or an open one for trailers. Nil if the block is to be ignored.
  private func listener(_ head: HTTP2FrameHeader) throws(HTTP2Violation) -> HTTP2StreamPointer? {
    let id = head.stream
    if _fastPath(id > state.pointee.lastStream && id & 1 == 1) { return try openStream(id) }
    guard let stream = stream(id) else {
      try checkClosed(id)
      guard state.pointee.abandoned.contains(id) else {
        throw HTTP2Violation(.protocolError, "HEADERS on a closed stream")
      }
      return nil
    }
    if stream.pointee.flags.contains(.clientEnded) {
      reset(stream, .streamClosed)
      return nil
    }
    guard head.has(HTTP2Flag.endStream) else {
      reset(stream, .protocolError)
      return nil
    }
    return stream
  }

  /// Opens a stream. Nil after the server's GOAWAY, or if the connection is at its stream limit.
  @inline(__always)
  private func openStream(_ id: UInt32) throws(HTTP2Violation) -> HTTP2StreamPointer? {
    state.pointee.lastStream = id
    if _slowPath(state.pointee.isLeaving || state.pointee.openCount >= state.pointee.pool.pointee.limits.streams) {
      return try rejectStream(id)
    }
    let stream = state.pointee.pool.pointee.take(id: id)
    stream.pointee.active_ms = state.pointee.pool.pointee.now_ms
    state.pointee.lastServed = id
    link(stream)
    return stream
  }

  private func rejectStream(_ id: UInt32) throws(HTTP2Violation) -> HTTP2StreamPointer? {
    state.pointee.abandoned.add(id)
    // GOAWAY has already told the client that new streams are not served.
    if state.pointee.isLeaving { return nil }
    // A client that has acknowledged the stream limit must respect it.
    guard !state.pointee.windows.isAcknowledged else {
      throw HTTP2Violation(.protocolError, "too many concurrent streams")
    }
    sendReset(id, .refusedStream)
    return nil
  }

  // MARK: Header blocks

  func takeContinuation(_ head: HTTP2FrameHeader, _ payload: UnsafeRawPointer) throws(HTTP2Violation) {
    guard head.stream == state.pointee.block.stream, head.stream != 0 else {
      throw HTTP2Violation(.protocolError, "CONTINUATION without HEADERS")
    }
    state.pointee.block.continuations += 1
    guard state.pointee.block.continuations <= state.pointee.pool.pointee.limits.continuations else {
      throw HTTP2Violation(.enhanceYourCalm, "too_many_continuations")
    }
    let fragment = UnsafeRawBufferPointer(start: payload, count: head.length)
    try decode(fragment, isWhole: head.has(HTTP2Flag.endHeaders), isFirst: false)
  }

  private func decode(_ fragment: UnsafeRawBufferPointer, isWhole: Bool, isFirst: Bool) throws(HTTP2Violation) {
    // The stream may have closed since the block began.
    let stream = state.pointee.block.isIgnored ? nil : stream(state.pointee.block.stream)
    try inflate(fragment, isWhole: isWhole, stream)
    guard isWhole else { return state.pointee.heads.forgetAll() }
    let block = state.pointee.block
    state.pointee.block.stream = 0
    let isRequest = stream.map { !$0.pointee.flags.contains(.hasHead) } ?? false
    let isSound = !block.isMalformed && (!isRequest || block.isComplete)
    if isFirst {
      state.pointee.heads.decoded(fragment, isRequest && isSound ? block.head : nil, token: stream?.pointee.token.bytes)
    } else {
      state.pointee.heads.forgetAll()
    }
    guard let stream else { return }
    guard isSound else {
      if block.isEnd { stream.pointee.flags.insert(.clientEnded) }
      return reset(stream, .protocolError)
    }
    if isRequest { began(stream, block.head, isEnd: block.isEnd) } else { ended(stream) }
  }

  private func inflate(
    _ fragment: UnsafeRawBufferPointer, isWhole: Bool, _ stream: HTTP2StreamPointer?
  ) throws(HTTP2Violation) {
    guard var at = fragment.baseAddress?.assumingMemoryBound(to: UInt8.self) else { return }
    var left = fragment.count
    let request = stream.flatMap { $0.pointee.flags.contains(.hasHead) ? nil : $0 }
    while true {
      var field = nghttp2_nv()
      var found: Int32 = 0
      let used = nghttp2_hd_inflate_hd2(state.pointee.inflater, &field, &found, at, left, isWhole ? 1 : 0)
      guard used >= 0 else {
        let isMemory = used == Int(NGHTTP2_ERR_NOMEM.rawValue)
        throw HTTP2Violation(isMemory ? .internalError : .compressionError, "cannot decode HEADERS")
      }
      at += used
      left -= used
      let isField = found & Int32(bitPattern: NGHTTP2_HD_INFLATE_EMIT.rawValue) != 0
      if isField, stream != nil { take(field, request) }
      if found & Int32(bitPattern: NGHTTP2_HD_INFLATE_FINAL.rawValue) != 0 {
        nghttp2_hd_inflate_end_headers(state.pointee.inflater)
        return
      }
      if !isField, left == 0 { return }
    }
  }

  /// Called when the request's headers are complete.
  @inline(__always)
  private func began(_ stream: HTTP2StreamPointer, _ head: HTTP2RequestHeaders, isEnd: Bool) {
    stream.pointee.route = head.route
    stream.pointee.encoding = head.encoding
    stream.pointee.isForwarded = head.isForwarded
    stream.pointee.announcedBytes = head.contentBytes
    stream.pointee.flags.formUnion(head.flags)
    stream.pointee.flags.insert(.hasHead)
    if head.timeout_ns > 0 {
      stream.pointee.deadline_ns = state.pointee.pool.pointee.now_ns.addingClamped(head.timeout_ns)
    }
    if _slowPath(head.route.number == 0 || state.pointee.openCount > HTTP2Admission.exemptStreams),
      !admit(stream, isEnd: isEnd)
    {
      return
    }
    if isEnd { return ended(stream) }
    guard _slowPath(!head.flags.isDisjoint(with: [.headersTooLarge, .requiresLeader])) else { return }
    // A stream requires its leader from the headers on, so it opens without waiting for a message.
    if head.flags.contains(.headersTooLarge) || head.route.isStream { enqueue(stream) }
  }
}

extension HTTP2Block {
  /// Whether all required pseudo-headers are present. An oversized block passes, because not all its fields were
  /// examined.
  fileprivate var isComplete: Bool { head.flags.contains(.headersTooLarge) || seen.isSuperset(of: .needed) }
}
