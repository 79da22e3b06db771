// The framing of large ranges in the native protocol. The response to a Range is one frame, as for any range, and a
// RangeStream has one frame per chunk. See `ChunkedRange`.
import NeedletailMVCC
import NeedletailTransport

/// The state of a chunked response between calls from the reactor.
final class ChunkedResponse {
  let range: ChunkedRange
  /// Other frames, which wait because they cannot be interleaved with this response. They are bounded by the
  /// connection's limit on deferred responses and by the budgets of its streams.
  var held = OutBuffer.fallible

  init(_ range: ChunkedRange) { self.range = range }

  fileprivate var rawMethod: UInt16 { range.call.rpc.methodNumber }

  /// The frame's header has been written, so only the rest of the frame may follow.
  var isBegun: Bool { range.size != nil }

  deinit { held.free() }

  /// Appends the next chunk of a Range's single frame.
  fileprivate func continueFrame(in out: inout OutBuffer) throws(StatusError) -> ChunkedRange.Chunk {
    let before = out.count
    let isLast = try range.write(into: &out)
    if _slowPath(out.isRejected) {
      out.truncate(to: before)
      throw .outOfMemory
    }
    return (out.count - before, isLast)
  }

  /// Appends the next chunk of a RangeStream as a frame of its own.
  fileprivate func appendFrame(to out: inout OutBuffer) throws(StatusError) -> ChunkedRange.Chunk {
    let at = out.openFrame()
    let chunk: ChunkedRange.Chunk
    do throws(StatusError) {
      chunk = try range.writeMessage(into: &out)
      if _slowPath(out.isRejected) { throw .outOfMemory }
    } catch {
      out.truncate(to: at)
      throw error
    }
    if chunk.size == 0 {
      out.truncate(to: at)
    } else {
      let flags = chunk.isLast ? FrameFlags.response | FrameFlags.endOfStream : FrameFlags.response
      out.closeFrame(at: at, rawMethod: rawMethod, flags: flags, stream: range.id, status: 0)
    }
    return chunk
  }
}

extension NativeFrontend {
  @inline(never)
  mutating func beginChunks(
    _ calls: inout Calls, _ call: Call, _ kind: RangeKind, _ connection: ConnectionPointer, stream: UInt32
  ) throws(StatusError) {
    let form: RangeStream.Form = call.rpc == .rangeStream ? .pieces : .measured
    let range = try calls.beginRange(call, kind, form, connection, id: stream)
    // The connection's later requests are served while the range waits.
    guard !range.isWaiting else { return connection.pointee.beginWait() }
    advance(&calls, beginResponse(range), connection)
  }

  @discardableResult
  private mutating func beginResponse(_ range: ChunkedRange) -> ChunkedResponse {
    let response = ChunkedResponse(range)
    chunkedResponses[range.connection.pointee.slot] = response
    range.connection.pointee.beginStreaming()
    return response
  }

  mutating func resume(_ range: ChunkedRange) {
    range.connection.pointee.endWait()
    beginResponse(range)
    range.connection.pointee.pauseUntilDrained()
  }

  /// Called again whenever the output has drained. Later requests are decoded once the response is complete.
  @inline(never)
  mutating func continueChunks(
    _ calls: inout Calls, _ connection: ConnectionPointer, _ bytes: UnsafeRawBufferPointer
  ) -> Int {
    guard let response = chunkedResponses[connection.pointee.slot] else { return bytes.count }
    if !response.isBegun, isCancelled(response, connection, bytes) {
      fail(&calls, response, connection, .cancelled)
    } else {
      advance(&calls, response, connection)
    }
    if connection.pointee.isProducing { return 0 }
    return connection.pointee.isFinishing ? bytes.count : receive(&calls, connection, bytes)
  }

  mutating func abort(_ calls: inout Calls, _ range: ChunkedRange, _ error: StatusError) {
    let connection = range.connection
    if range.isWaiting {
      connection.pointee.endWait()
      sendError(error, connection, range.call.rpc.methodNumber, stream: range.id)
      range.finished(&calls, error.code, responseBytes: 0)
    } else if let response = chunkedResponses[connection.pointee.slot] {
      fail(&calls, response, connection, error)
      if response.isBegun { connection.pointee.breakOff() }
    }
  }

  /// Whether the client has sent a Cancel for the response. It can take effect only between frames. Input is not
  /// decoded until the response ends, so this searches the buffered input and the first bytes in the socket.
  private func isCancelled(
    _ response: ChunkedResponse, _ connection: ConnectionPointer, _ waiting: UnsafeRawBufferPointer
  ) -> Bool {
    var parser = FrameParser(waiting, side: .server, bodyLimit: FrameLimits.requestBodyBytes)
    if parser.hasCancel(of: response.range.id) { return true }
    // Skip the rest of a partly buffered frame.
    let cut = waiting.count == parser.consumed ? 0 : parser.wanted - (waiting.count - parser.consumed)
    return withUnsafeTemporaryAllocation(byteCount: 4 << 10, alignment: 16) { room in
      let count = connection.pointee.peek(into: room)
      guard count > cut else { return false }
      let news = UnsafeRawBufferPointer(rebasing: UnsafeRawBufferPointer(room)[cut..<count])
      var parser = FrameParser(news, side: .server, bodyLimit: FrameLimits.requestBodyBytes)
      return parser.hasCancel(of: response.range.id)
    }
  }

  /// The client has half-closed and may be gone. Cancels its ranges, unless one has advanced since the last check.
  mutating func leave(_ calls: inout Calls, _ connection: ConnectionPointer) {
    let response = chunkedResponses[connection.pointee.slot]
    guard response?.range.hasStalled() != false else { return }
    for range in calls.ranges.waiting(on: connection) { abort(&calls, range, .cancelled) }
    if let response { fail(&calls, response, connection, .cancelled) }
  }

  private mutating func advance(_ calls: inout Calls, _ response: ChunkedResponse, _ connection: ConnectionPointer) {
    let range = response.range
    do throws(StatusError) {
      if range.needsMeasuring {
        guard let size = try range.measure(&calls) else { return }
        open(response, size: size, connection)
      }
      let isComplete = try range.produce(&calls) { () throws(StatusError) in
        try range.form == .pieces
          ? response.appendFrame(to: &connection.pointee.output)
          : response.continueFrame(in: &connection.pointee.output)
      }
      if isComplete { end(&calls, response, connection, .ok, range.bytesSent) }
    } catch {
      fail(&calls, response, connection, error)
    }
  }

  private func open(_ response: ChunkedResponse, size: Int, _ connection: ConnectionPointer) {
    let header = FrameHeader(
      length: UInt32(size), rawMethod: response.rawMethod,
      flags: FrameFlags.response | FrameFlags.endOfStream, stream: response.range.id, status: 0)
    header.store(to: connection.pointee.output.reserve(FrameHeader.byteCount))
    connection.pointee.output.advance(FrameHeader.byteCount)
  }

  private mutating func fail(
    _ calls: inout Calls, _ response: ChunkedResponse, _ connection: ConnectionPointer, _ error: StatusError
  ) {
    if response.isBegun {
      // The frame's length has been written, so the only way to report an error is to close the connection.
      calls.logAbortedResponse(error)
      connection.pointee.finish()
      // Their responses would be read as the rest of this frame.
      for range in calls.ranges.waiting(on: connection) { abort(&calls, range, error) }
    } else {
      connection.pointee.output.appendErrorFrame(
        rawMethod: response.rawMethod, stream: response.range.id, code: error.code, message: error.message
      )
    }
    end(&calls, response, connection, error.code, error.message.utf8.count)
  }

  private mutating func end(
    _ calls: inout Calls, _ response: ChunkedResponse, _ connection: ConnectionPointer, _ code: StatusCode, _ bytes: Int
  ) {
    if !connection.pointee.isFinishing || code == .ok { connection.pointee.output.append(response.held.bytes) }
    connection.pointee.heldBytes = 0
    connection.pointee.endStreaming()
    // Streams count the held frames as unsent until the output drains.
    if NativeStreams.of(connection) != nil { connection.pointee.notifyWhenDrained() }
    chunkedResponses[connection.pointee.slot] = nil
    response.range.finished(&calls, code, responseBytes: bytes + FrameHeader.byteCount)
  }
}

extension FrameParser {
  /// Searches the complete frames for a Cancel of the stream.
  fileprivate mutating func hasCancel(of stream: UInt32) -> Bool {
    while let frame = try? next() {
      if frame.header.method == .cancel, frame.header.stream == stream { return true }
    }
    return false
  }
}
