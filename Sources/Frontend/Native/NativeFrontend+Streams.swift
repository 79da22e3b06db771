// Streams of the native protocol: a call whose client sends frames until one says that it is the last, and whose
// answers are frames until one says so. What the messages mean is the services' matter; framing, ends and flow control
// are here.
import NeedletailMVCC
import NeedletailServices
import NeedletailTransport

extension NativeFrontend {
  /// Serves a frame of a stream, or of a method that opens one. False: it is a call like any other, because its only
  /// frame is its last.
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
    let call = Call(rpc, requestBytes: frame.body.count, startedAt_ns: calls.now_ns)
    let streams = NativeStreams.made(for: connection)
    let answers = rpc != .leaseKeepAlive ? ResponseStream(address(&calls, connection, frame.header)) : nil
    let entry = NativeStreams.Entry(rpc, startedAt_ns: calls.now_ns, answers: answers)
    entry.isOneFrame = answers != nil && frame.header.isEndOfStream && !frame.body.isEmpty
    streams.entries[id] = entry
    do throws(StatusError) {
      try calls.chain.admit(call)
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
    // The last frame may carry a message or not.
    if !frame.header.isEndOfStream || frame.body.count > 0 {
      do throws(StatusError) {
        guard rpc == entry.rpc else {
          throw StatusError(.invalidArgument, "needletail: the stream was opened for another method")
        }
        guard frame.body.count <= calls.context.requestBytesMax else { throw StatusError.requestTooLarge }
        try take(&calls, connection, frame, entry)
      } catch {
        return failStream(&calls, connection, frame.header.stream, entry, error)
      }
    }
    if entry.hasClientEnded { endIfAnswered(&calls, connection, frame.header.stream, entry) }
  }

  private mutating func take(
    _ calls: inout Calls, _ connection: ConnectionPointer, _ frame: Frame, _ entry: NativeStreams.Entry
  ) throws(StatusError) {
    if let answers = entry.answers, entry.rpc == .observe {
      guard !entry.hasBegun else {
        throw StatusError(.invalidArgument, "needletail: Observe takes one message")
      }
      try calls.observe(frame.body, on: answers, connection)
      entry.hasBegun = true
    } else if let answers = entry.answers {
      try calls.watch(frame.body, on: answers, connection)
    } else {
      var reply = address(&calls, connection, frame.header)
      reply.isStreamed = true
      try calls.keepLeaseAlive(frame.body, connection, reply)
      entry.waiting += 1
    }
    // Until it is looked at, the message counts: a client that sends without end is not read any further.
    connection.pointee.deferAnswer()
  }

  /// The client has sent its last: once all is answered, so do we. A watch is over at once, unless that was all it
  /// sent.
  private mutating func endIfAnswered(
    _ calls: inout Calls, _ connection: ConnectionPointer, _ id: UInt32, _ entry: NativeStreams.Entry
  ) {
    guard entry.waiting == 0, !entry.isOneFrame else { return }
    NativeStreams.of(connection)?.entries[id] = nil
    if let answers = entry.answers { calls.end(answers, of: entry.rpc) }
    sendFrame(connection, entry.rpc.methodNumber, FrameFlags.answer | FrameFlags.endOfStream, id) { _ in }
    finished(&calls, entry, .ok, connection)
  }

  private mutating func failStream(
    _ calls: inout Calls, _ connection: ConnectionPointer, _ id: UInt32, _ entry: NativeStreams.Entry,
    _ error: StatusError
  ) {
    if let answers = entry.answers { calls.end(answers, of: entry.rpc) }
    let flags = FrameFlags.answer | FrameFlags.endOfStream
    let isSent = sendFrame(connection, entry.rpc.methodNumber, flags, id, status: error.code.rawValue) {
      $0.append(error.message)
    }
    if !isSent { connection.pointee.breakOff() }
    hasFailed(&calls, connection, id, entry, error.code)
  }

  /// The stream has ended with an error that its client was told. What the client still sends on it opens no new one.
  private mutating func hasFailed(
    _ calls: inout Calls, _ connection: ConnectionPointer, _ id: UInt32, _ entry: NativeStreams.Entry,
    _ code: StatusCode
  ) {
    entry.hasFailed = true
    if entry.hasClientEnded { NativeStreams.of(connection)?.entries[id] = nil }
    finished(&calls, entry, code, connection)
  }

  /// The client gives a stream up. False where there is none with this number.
  mutating func cancelStream(_ calls: inout Calls, _ connection: ConnectionPointer, _ id: UInt32) -> Bool {
    guard let entry = NativeStreams.of(connection)?.entries[id] else { return false }
    if !entry.hasFailed { failStream(&calls, connection, id, entry, .cancelled) }
    return true
  }

  /// The server stops: whoever is on a stream hears of it.
  mutating func stopping(_ calls: inout Calls, _ connection: ConnectionPointer) -> Bool {
    for (id, entry) in NativeStreams.of(connection)?.entries ?? [:] where !entry.hasFailed {
      failStream(&calls, connection, id, entry, .stopped)
    }
    return false
  }

  private func finished(
    _ calls: inout Calls, _ entry: NativeStreams.Entry, _ code: StatusCode, _ connection: ConnectionPointer
  ) {
    let call = Call(entry.rpc, requestBytes: 0, startedAt_ns: entry.startedAt_ns)
    calls.chain.finished(call, Outcome(code: code, answerBytes: 0), connection)
  }

  /// Sends a stream's answer that came by itself.
  mutating func completeStreamed(
    _ calls: inout Calls, _ connection: ConnectionPointer, _ address: ReplyAddress, status: UInt32,
    _ body: UnsafeRawBufferPointer
  ) {
    let id = address.stream
    guard let entry = NativeStreams.of(connection)?.entries[id], !entry.hasFailed else { return }
    entry.waiting -= 1
    let flags = status == 0 ? FrameFlags.answer : FrameFlags.answer | FrameFlags.endOfStream
    let isSent = sendFrame(connection, address.method, flags, id, status: status) { $0.append(body) }
    if !isSent { connection.pointee.breakOff() }
    if status != 0 {
      hasFailed(&calls, connection, id, entry, StatusCode(rawValue: status) ?? .unknown)
    } else if entry.hasClientEnded {
      endIfAnswered(&calls, connection, id, entry)
    }
  }

  // MARK: - Deliveries

  mutating func deliver(
    _ calls: inout Calls, _ connection: ConnectionPointer, _ items: ArraySlice<StreamDelivery.Item>,
    of delivery: StreamDelivery
  ) {
    guard let stream = items.first?.stream, let entry = NativeStreams.of(connection)?.entries[stream.address.stream],
      entry.answers === stream
    else { return }
    for item in items where item.hasMessage && !entry.hasFailed && !connection.pointee.isFinishing {
      let address = stream.address
      let flags = item.endCode == nil ? FrameFlags.answer : FrameFlags.answer | FrameFlags.endOfStream
      let status = (item.endCode ?? .ok).rawValue
      let isSent = sendFrame(connection, address.method, flags, address.stream, status: status) {
        delivery.append(item, to: &$0)
      }
      // A gap that its client would not see.
      if !isSent { connection.pointee.breakOff() }
      if let code = item.endCode { hasFailed(&calls, connection, address.stream, entry, code) }
      entry.unsentBytes += item.byteCount
      connection.pointee.tellDrained()
    }
  }

  mutating func drained(_ calls: inout Calls, _ connection: ConnectionPointer) {
    // What is held behind an answer in chunks has not left.
    guard !connection.pointee.isProducing, let streams = NativeStreams.of(connection) else { return }
    for entry in streams.entries.values where entry.unsentBytes > 0 {
      guard let answers = entry.answers else { continue }
      calls.drained(answers, entry.unsentBytes, of: entry.rpc)
      entry.unsentBytes = 0
    }
  }

  mutating func closeStreams(_ calls: inout Calls, _ connection: ConnectionPointer) {
    guard let streams = NativeStreams.removed(from: connection) else { return }
    for entry in streams.entries.values where !entry.hasFailed {
      if let answers = entry.answers { calls.end(answers, of: entry.rpc) }
      finished(&calls, entry, .cancelled, connection)
    }
  }
}
