// Bounds the memory of a connection's streams and incomplete requests.
//
// A client can send one initial window of bytes on each stream. A larger message is granted a window for all of its
// remainder at once, or waits in a queue. Every admitted message can therefore complete. Withholding the connection's
// window could deadlock instead, because a client may spread that window over many messages. While the
// streams' windows are large, a charge to the memory budget replaces admission: see `HTTP2Windows`.

package struct HTTP2Admission {
  /// The number of streams per connection that do not count against the memory budget.
  static var exemptStreams: Int { 256 }
  /// An estimate of a stream's record, with what the frontend and the watch hub keep for it.
  static var streamBytes: Int { 1 << 10 }

  static let tooManyStreams = StatusError(
    .resourceExhausted, "needletail: too many streams: close some, or raise --max-client-buffer-bytes")
  package static let tooManyUnfinished = StatusError(.resourceExhausted, "needletail: too many unfinished requests")

  var overheadBytes = 0
  var reservedBytes = 0
  /// Streams that wait for a window, oldest first. Some may have closed.
  var queue: ArraySlice<UInt32> = []
}

extension HTTP2Session {
  private var budget: MemoryBudget { state.pointee.pool.pointee.budget }

  /// The memory of all clients. It includes what this session has taken since its connection was last charged.
  var bytesOfAllClients: Int { budget.held - connection.pointee.chargedBytes + bytesInMemory }

  /// Whether the budget is exhausted, or will be once the connection is charged.
  package var exhaustsBudget: Bool { budget.isExhausted || bytesOfAllClients >= budget.bytesMax }

  // MARK: Streams

  /// Applies the stream limits to a stream whose headers are complete. Returns false if it rejected the stream.
  @inline(never)
  func admit(_ stream: HTTP2StreamPointer, isEnd: Bool) -> Bool {
    if isEnd { stream.pointee.flags.insert(.clientEnded) }
    if isHTTP(stream) { return admitHTTP(stream) }
    guard state.pointee.openCount > HTTP2Admission.exemptStreams else { return true }
    let bytes =
      HTTP2Admission.streamBytes + stream.pointee.token.count + stream.pointee.path.count + stream.pointee.fields.count
    // Reject the stream if it would take the budget beyond three quarters. Streams are long-lived, so a full budget
    // would keep other clients' requests throttled.
    guard bytesOfAllClients + bytes <= budget.bytesMax / 4 * 3 else {
      end(stream, HTTP2Admission.tooManyStreams.code.rawValue, HTTP2Admission.tooManyStreams.message)
      return false
    }
    stream.pointee.overheadBytes = bytes
    state.pointee.admission.overheadBytes += bytes
    return true
  }

  // MARK: Requests

  @inline(__always)
  func mayBuffer(_ count: Int) -> Bool {
    let total = state.pointee.waitingBytes &+ count
    guard _slowPath(total > MemoryBudget.allowance) else { return true }
    guard total > state.pointee.windows.chargedBytes else { return true }
    let reserved = state.pointee.admission.reservedBytes + state.pointee.windows.extraBytes
    return !budget.isExhausted
      && total <= reserved + budget.bytesMax / 4 + state.pointee.pool.pointee.limits.messageBytes
  }

  /// Lets the client send the rest of the stream's incomplete message. A large message is queued for admission first.
  func openWindow(_ stream: HTTP2StreamPointer) {
    let isSmall = !state.pointee.windows.needsAdmission(stream.pointee.nextLength + GRPCPrefix.byteCount)
    guard !isSmall, stream.pointee.reservedBytes == 0 else { return consume(stream) }
    guard !stream.pointee.flags.contains(.awaitsWindow) else { return }
    stream.pointee.flags.insert(.awaitsWindow)
    state.pointee.admission.queue.append(stream.pointee.id)
    admitLargeMessages()
  }

  /// Whether the client has been allowed to send a large message, and has to complete it.
  func awaitsLargeMessage(_ stream: HTTP2StreamPointer) -> Bool {
    stream.pointee.reservedBytes != 0
      || (stream.pointee.waitingBytes > state.pointee.windows.baseStreamWindow && stream.pointee.needsMore
        && !stream.pointee.flags.contains(.isHTTP))
  }

  package var hasLargeMessagesWaiting: Bool { !state.pointee.admission.queue.isEmpty }

  /// Grants windows to the queued large messages, oldest first, while they fit the limit. This appends WINDOW_UPDATE
  /// frames, so no response may be under construction.
  package func admitLargeMessages() {
    let limit = min(state.pointee.pool.pointee.limits.largeMessageBytes, budget.bytesMax / 4)
    while let id = state.pointee.admission.queue.first {
      if let stream = stream(id) {
        let (size, reserved) = (stream.pointee.nextLength + GRPCPrefix.byteCount, state.pointee.admission.reservedBytes)
        if stream.pointee.needsMore,
          stream.pointee.flags.isDisjoint(with: [.clientEnded, .responded, .bufferLimitExceeded])
        {
          guard reserved == 0 || reserved + size <= limit else { return }
          reserve(size, for: stream)
        }
        stream.pointee.flags.remove(.awaitsWindow)
      }
      state.pointee.admission.queue.removeFirst()
    }
    state.pointee.admission.queue = []
  }

  private func reserve(_ size: Int, for stream: HTTP2StreamPointer) {
    stream.pointee.reservedBytes = size
    state.pointee.admission.reservedBytes += size
    stream.pointee.active_ms = state.pointee.pool.pointee.now_ms
    let window = state.pointee.windows.baseStreamWindow - stream.pointee.unconsumed
    let increment = size - stream.pointee.waitingBytes - window
    guard increment > 0 else { return }
    stream.pointee.unconsumed -= increment
    sendWindowUpdate(stream.pointee.id, increment)
  }

  func endReservation(_ stream: HTTP2StreamPointer) {
    state.pointee.admission.reservedBytes -= stream.pointee.reservedBytes
    stream.pointee.reservedBytes = 0
  }
}
