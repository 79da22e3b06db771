// Requests that are not gRPC. The session keeps their header fields, and passes their bodies on as bytes in both directions.
import NeedletailSystem

extension HTTP2Session {
  /// Header fields beyond this size are truncated. The size exceeds the HTTP/1.1 parser's limit, so the parser rejects
  /// a truncated request.
  private static var fieldBytesMax: Int { 20 << 10 }

  package var httpStreams: [UInt32] { state.pointee.httpStreams }
  package var hasHTTPStreams: Bool { !state.pointee.httpStreams.isEmpty }

  // MARK: Requests

  func keepField(_ name: UnsafeRawBufferPointer, _ value: UnsafeRawBufferPointer, _ stream: HTTP2StreamPointer) {
    let room = Self.fieldBytesMax - stream.pointee.fields.count
    guard room > 0 else { return }
    stream.pointee.fields.append(UnsafeRawBufferPointer(rebasing: name.prefix(room)))
    stream.pointee.fields.append(byte: UInt8(ascii: " "))
    stream.pointee.fields.append(UnsafeRawBufferPointer(rebasing: value.prefix(room)))
    stream.pointee.fields.append(byte: UInt8(ascii: "\n"))
  }

  func isHTTP(_ stream: HTTP2StreamPointer) -> Bool {
    state.pointee.servesHTTP && stream.pointee.route.number == 0
      && stream.pointee.flags.isDisjoint(with: [.isGRPC, .headersTooLarge])
  }

  func admitHTTP(_ stream: HTTP2StreamPointer) -> Bool {
    let limits = state.pointee.pool.pointee.limits
    if !state.pointee.hasServedHTTP {
      // Announce the lower stream limit now that the client is known to send plain HTTP. The client then queues its
      // further requests or opens another connection.
      var lowered = limits
      lowered.streams = min(limits.streams, UInt32(limits.httpStreams))
      sendSettings(lowered)
      state.pointee.hasServedHTTP = true
    }
    guard state.pointee.httpStreams.count < limits.httpStreams else {
      reset(stream, .refusedStream)
      return false
    }
    stream.pointee.flags.insert(.isHTTP)
    // The gateway applies grpc-timeout itself, and responds with 504 instead of a reset.
    stream.pointee.deadline_ns = 0
    // The HTTP response has its own backpressure, so its unread bytes must not make the connection's other calls wait.
    stream.pointee.route.hasBudget = true
    state.pointee.httpStreams.append(stream.pointee.id)
    return true
  }

  /// Parses the lines that `keepField` stored. They are unambiguous, because names have no spaces, and neither names
  /// nor values have line breaks.
  package func requestFields(_ stream: HTTP2StreamPointer) -> [(name: String, value: [UInt8])] {
    stream.pointee.fields.bytes.split(separator: UInt8(ascii: "\n")).map { line in
      let name = line.prefix { $0 != UInt8(ascii: " ") }
      return (String(decoding: name, as: UTF8.self), Array(line.dropFirst(name.count + 1)))
    }
  }

  /// The bytes that have arrived since `took(bytes:of:)`. Nil if some were dropped for lack of memory.
  package func requestBody(_ stream: HTTP2StreamPointer) -> UnsafeRawBufferPointer? {
    guard !stream.pointee.flags.contains(.bufferLimitExceeded) else { return nil }
    return UnsafeRawBufferPointer(rebasing: stream.pointee.input.bytes[stream.pointee.inputStart...])
  }

  // MARK: Responses

  /// `fields` begin with `:status`.
  package func sendHeaders(_ fields: [(name: String, value: String)], on stream: HTTP2StreamPointer) {
    var block = OutBuffer()
    defer { block.free() }
    var headerEncoder = state.pointee.headerEncoder
    headerEncoder.appendFields(fields, to: &block)
    guard block.count <= FrameCuts.frameSize, let start = block.start else { return reset(stream, .internalError) }
    state.pointee.headerEncoder = headerEncoder
    appendFrame(HTTP2Kind.headers, HTTP2Flag.endHeaders, stream.pointee.id, block.count)
      .copyMemory(from: start, byteCount: block.count)
    stream.pointee.flags.insert(.begun)
    // Exempt the open request from the stall timeout. A watch's request may stay open as long as its response.
    stream.pointee.route.isStream = true
    state.pointee.budget.hasSent = true
  }

  /// `write` appends to the body. The bytes leave with the next `pump`, as far as the windows allow.
  package func sendBody(on stream: HTTP2StreamPointer, _ write: (inout OutBuffer) -> Void) {
    let before = stream.pointee.held.count
    write(&stream.pointee.held)
    guard !stream.pointee.held.isRejected else {
      stream.pointee.held.truncate(to: before)
      return reset(stream, .internalError)
    }
    guard stream.pointee.held.count > before else { return }
    if before == 0 { stream.pointee.active_ms = state.pointee.pool.pointee.now_ms }
    count(held: stream.pointee.held.count - before, stream)
    startSending(stream)
  }

  /// Ends an HTTP response. A failed response resets the stream, because it has no trailers to carry the error.
  func finishHTTP(_ stream: HTTP2StreamPointer) {
    guard stream.pointee.code == 0 else { return reset(stream, .cancel) }
    _ = appendFrame(HTTP2Kind.data, HTTP2Flag.endStream, stream.pointee.id, 0)
    over(stream)
  }

  /// Handles a response that ends before its request. A gRPC stream is reset without an error, as RFC 9113 allows and
  /// gRPC clients expect. curl 7.88 would drop the response after a reset, so the rest of an HTTP request is instead
  /// read and discarded, for at most `stall_ms`.
  @inline(never)
  func endedBeforeRequest(_ stream: HTTP2StreamPointer) {
    guard stream.pointee.flags.contains(.isHTTP) else { return reset(stream, .none) }
    stream.pointee.flags.insert(.discardsBody)
    stream.pointee.active_ms = state.pointee.pool.pointee.now_ms
    // Grant a large window now. After a successful response, curl finishes its upload but reads no further
    // WINDOW_UPDATE.
    stream.pointee.unconsumed -= state.pointee.windows.connection
    sendWindowUpdate(stream.pointee.id, state.pointee.windows.connection)
  }

  /// Closes the stream at the end of a discarded request body. The body's length is not checked, because a client that
  /// has received an error may send less than its Content-Length.
  @inline(never)
  func endDiscardedBody(_ stream: HTTP2StreamPointer) {
    // Send a PING. After a response without a body, curl 7.88 notices that the stream has closed only when another
    // frame arrives.
    appendFrame(HTTP2Kind.ping, 0, 0, 8).storeBytes(of: 0, as: UInt64.self)
    closed(stream)
  }
}
