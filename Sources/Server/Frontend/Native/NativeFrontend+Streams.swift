// Streaming calls of the native protocol. Each side sends frames until one has the end-of-stream flag. This file
// handles framing, stream ends and flow control; the services interpret the messages.
import NeedletailMVCC
import NeedletailServices
import NeedletailTransport

extension NativeFrontend {
  /// Serves a frame that continues or opens a stream. Returns false for a keep-alive in a single frame, which is served
  /// as a unary call.
  @inline(never)
  mutating func serveStream(
    _ calls: inout Calls, _ connection: ConnectionPointer, _ frame: Frame, _ rpc: RPC
  ) -> Bool {
    let id = frame.header.stream
    if let entry = NativeStreams.of(connection)?.entries[id] {
      continueStream(&calls, connection, frame, rpc, entry)
      return true
    }
    if rpc == .leaseKeepAlive, frame.header.isEndOfStream { return false }
    calls.start(rpc)
    let call = Call(rpc, startedAt_ns: calls.now_ns)
    let streams = NativeStreams.made(for: connection)
    let responses = rpc != .leaseKeepAlive ? ResponseStream(address(&calls, connection, frame.header)) : nil
    let entry = NativeStreams.Entry(StreamState(rpc, startedAt_ns: calls.now_ns, responses: responses))
    entry.isOneFrame = responses != nil && frame.header.isEndOfStream && !frame.body.isEmpty
    streams.entries[id] = entry
    do throws(StatusError) {
      try calls.admit(call)
      guard streams.entries.count <= Int(FrameLimits.streams) else { throw StatusError.tooManyRequests }
    } catch {
      failStream(&calls, connection, id, entry, error)
      return true
    }
    continueStream(&calls, connection, frame, rpc, entry)
    return true
  }

  private mutating func continueStream(
    _ calls: inout Calls, _ connection: ConnectionPointer, _ frame: Frame, _ rpc: RPC, _ entry: NativeStreams.Entry
  ) {
    if frame.header.isEndOfStream { entry.hasClientEnded = true }
    if entry.hasFailed {
      if entry.hasClientEnded { NativeStreams.of(connection)?.entries[frame.header.stream] = nil }
      return
    }
    // The last frame may have no message.
    if !frame.header.isEndOfStream || frame.body.count > 0 {
      do throws(StatusError) {
        guard rpc == entry.rpc else {
          throw StatusError(.invalidArgument, "needletail: the stream was opened for another method")
        }
        guard frame.body.count <= calls.context.requestBytesMax else { throw StatusError.requestTooLarge }
        guard !entry.state.hasRequest else {
          throw StatusError(.invalidArgument, "needletail: Observe takes one message")
        }
        let reply = address(&calls, connection, frame.header)
        try entry.state.submit(&calls, frame.body, connection, reply)
      } catch {
        return failStream(&calls, connection, frame.header.stream, entry, error)
      }
    }
    if entry.hasClientEnded { endIfComplete(&calls, connection, frame.header.stream, entry) }
  }

  /// Ends the stream after the client's last frame, once every message has its response. A watch ends immediately,
  /// unless the client's first frame was also its last.
  private mutating func endIfComplete(
    _ calls: inout Calls, _ connection: ConnectionPointer, _ id: UInt32, _ entry: NativeStreams.Entry
  ) {
    guard entry.state.waiting == 0, !entry.isOneFrame else { return }
    NativeStreams.of(connection)?.entries[id] = nil
    entry.state.stopService(&calls)
    sendFrame(connection, entry.rpc.methodNumber, FrameFlags.response | FrameFlags.endOfStream, id) { _ in }
    entry.state.finished(&calls, .ok, connection)
  }

  private mutating func failStream(
    _ calls: inout Calls, _ connection: ConnectionPointer, _ id: UInt32, _ entry: NativeStreams.Entry,
    _ error: StatusError
  ) {
    entry.state.stopService(&calls)
    let flags = FrameFlags.response | FrameFlags.endOfStream
    let isSent = sendFrame(connection, entry.rpc.methodNumber, flags, id, status: error.code.rawValue) {
      $0.append(error.message)
    }
    if !isSent { connection.pointee.breakOff() }
    hasFailed(&calls, connection, id, entry, error.code)
  }

  /// Records that an error has been sent. The entry stays until the client's last frame, so that late frames open no
  /// new stream.
  private mutating func hasFailed(
    _ calls: inout Calls, _ connection: ConnectionPointer, _ id: UInt32, _ entry: NativeStreams.Entry,
    _ code: StatusCode
  ) {
    entry.hasFailed = true
    if entry.hasClientEnded { NativeStreams.of(connection)?.entries[id] = nil }
    entry.state.finished(&calls, code, connection)
  }

  /// Handles a Cancel frame. False if no stream has this ID.
  mutating func cancelStream(_ calls: inout Calls, _ connection: ConnectionPointer, _ id: UInt32) -> Bool {
    guard let entry = NativeStreams.of(connection)?.entries[id] else { return false }
    if !entry.hasFailed { failStream(&calls, connection, id, entry, .cancelled) }
    return true
  }

  /// On shutdown, fails all open streams.
  mutating func stopping(_ calls: inout Calls, _ connection: ConnectionPointer) -> Bool {
    for (id, entry) in NativeStreams.of(connection)?.entries ?? [:] where !entry.hasFailed {
      failStream(&calls, connection, id, entry, .stopped)
    }
    return false
  }

  /// Sends the deferred response to one message of a stream.
  mutating func completeStreamed(
    _ calls: inout Calls, _ connection: ConnectionPointer, _ address: ReplyAddress, status: UInt32,
    _ body: UnsafeRawBufferPointer
  ) {
    let id = address.stream
    guard let entry = NativeStreams.of(connection)?.entries[id], !entry.hasFailed else { return }
    entry.state.responseArrived()
    let flags = status == 0 ? FrameFlags.response : FrameFlags.response | FrameFlags.endOfStream
    let isSent = sendFrame(connection, address.method, flags, id, status: status) { $0.append(body) }
    if !isSent { connection.pointee.breakOff() }
    if status != 0 {
      hasFailed(&calls, connection, id, entry, StatusCode(rawValue: status) ?? .unknown)
    } else if entry.hasClientEnded {
      endIfComplete(&calls, connection, id, entry)
    }
  }

  // MARK: - Deliveries

  mutating func deliver(
    _ calls: inout Calls, _ connection: ConnectionPointer, _ items: ArraySlice<StreamDelivery.Item>,
    of delivery: StreamDelivery
  ) {
    guard let stream = items.first?.stream, let entry = NativeStreams.of(connection)?.entries[stream.address.stream],
      entry.state.responses === stream
    else { return }
    for item in items where item.hasMessage && !entry.hasFailed && !connection.pointee.isFinishing {
      let address = stream.address
      let flags = item.endCode == nil ? FrameFlags.response : FrameFlags.response | FrameFlags.endOfStream
      let status = (item.endCode ?? .ok).rawValue
      let isSent = sendFrame(connection, address.method, flags, address.stream, status: status) {
        delivery.append(item, to: &$0)
      }
      // Close the connection, because the client could not detect a missing message.
      if !isSent { connection.pointee.breakOff() }
      if let code = item.endCode { hasFailed(&calls, connection, address.stream, entry, code) }
      entry.state.buffered(item.byteCount)
      connection.pointee.notifyWhenDrained()
    }
  }

  mutating func drained(_ calls: inout Calls, _ connection: ConnectionPointer) {
    // Frames that are held back by a chunked response have not been sent yet.
    guard !connection.pointee.isProducing, let streams = NativeStreams.of(connection) else { return }
    for entry in streams.entries.values { entry.state.drained(&calls) }
  }

  mutating func closeStreams(_ calls: inout Calls, _ connection: ConnectionPointer) {
    guard let streams = NativeStreams.removed(from: connection) else { return }
    for entry in streams.entries.values where !entry.hasFailed {
      entry.state.stopService(&calls)
      entry.state.finished(&calls, .cancelled, connection)
    }
  }
}
