// A reactor's large ranges on all frontends: how they join the `RangeQueue`, open their snapshots and end. `Router`
// drives the queue.
import NeedletailMVCC
import NeedletailServices
import NeedletailTransport

struct LargeRanges {
  var queue = RangeQueue<ChunkedRange>() {
    didSet { schedule() }
  }
  private var nextCheck_ns: UInt64 = 0
  /// When the queue next needs a turn. It is stored, because the reactor reads it in every batch.
  private(set) var wakeBy_ns = UInt64.max
  private var fullChunks: (turn_ns: UInt64, count: Int) = (0, 0)

  /// Whether this turn may still produce a chunk of full size. The limit keeps the turn short. It also bounds the
  /// memory that is taken before the connections are next charged to the budget.
  func allowsFullChunk(now_ns: UInt64) -> Bool { fullChunks.turn_ns != now_ns || fullChunks.count < 16 }

  mutating func countFullChunk(now_ns: UInt64) {
    fullChunks = (now_ns, fullChunks.turn_ns == now_ns ? fullChunks.count + 1 : 1)
  }

  private mutating func schedule() { wakeBy_ns = queue.isEmpty ? .max : queue.hasNext ? 0 : nextCheck_ns }

  /// Whether the periodic check is due.
  mutating func beginCheck(now_ns: UInt64, _ timeouts: RangeTimeouts) -> Bool {
    guard now_ns >= nextCheck_ns else { return false }
    nextCheck_ns = now_ns + timeouts.check_ms * 1_000_000
    schedule()
    return true
  }

  func waiting(on connection: ConnectionPointer) -> [ChunkedRange] { queue.waiting(of: RangeClient(connection)) }
}

extension RangeClient {
  init(_ connection: ConnectionPointer) {
    let isGRPC = if case .grpc = connection.pointee.payload { true } else { false }
    self.init(id: connection.pointee.slot, isMultiplexed: isGRPC)
  }
}

extension Calls {
  /// Opens the chunked response of an admitted call, or queues it. `id` identifies the call on its connection. The
  /// frontend must pass the result to `remove` before the connection is freed.
  mutating func beginRange(
    _ call: Call, _ kind: RangeKind, _ form: RangeStream.Form, _ connection: ConnectionPointer, id: UInt32
  ) throws(StatusError) -> ChunkedRange {
    let range = ChunkedRange(
      call, record(call.rpc, call.body, connection.pointee.client.name), form, connection, id: id)
    if !range.record.request.rangeEnd.isEmpty { connection.pointee.noteKey(range.record.request.key) }
    if ranges.queue.hasSlot(for: range.client, kind) {
      try open(range, call.body)
      ranges.queue.run(range, of: range.client, kind)
    } else {
      range.request.append(call.body)
      range.token = NativeStreams.of(connection)?.token ?? []
      try ranges.queue.add(range, of: range.client, bytes: call.body.count + range.token.count)
    }
    if range.isWaiting || memory.isHalfUsed { connection.pointee.trimOutput() }
    return range
  }

  mutating func remove(_ range: ChunkedRange) {
    ranges.queue.remove(range, of: range.client)
    if let read = range.diskRead.take(), read.step?.isDone == false { disk.fail(read, .cancelled) }
  }

  /// Opens a range whose turn has come. The member's state and the caller's permissions may have changed meanwhile. The
  /// read is still linearizable, because its snapshot is pinned after its ReadIndex round.
  mutating func openAfterWait(_ range: ChunkedRange) throws(StatusError) {
    if let error = range.expiry(now_ns: now_ns, context.rangeTimeouts) { throw error }
    defer { range.request.free() }
    var call = range.call
    call.body = range.request.bytes
    try admit(call)
    try NativeStreams.using(range.token, on: range.connection) { () throws(StatusError) in try open(range, call.body) }
  }

  private mutating func open(_ range: ChunkedRange, _ body: UnsafeRawBufferPointer) throws(StatusError) {
    let stream = try server.rangeStream(body, range.form)
    // Authorize again: the stream pins its own snapshot, which may be newer than the permissions checked at arrival.
    if server.status.users.isEnabled.load(ordering: .acquiring) {
      _ = try authorize(.rangeStream, body, range.connection, stream: range.id)
    }
    range.stream = stream
  }

  /// Serves a small RangeStream like a Range, so that it needs no slot. If it would have to wait for one, its message
  /// may be as large as gRPC clients accept by default.
  mutating func respondInOneMessage(
    _ body: UnsafeRawBufferPointer, _ connection: ConnectionPointer, stream: UInt32
  ) throws(StatusError) -> CallOutcome {
    let view = readView()
    if isAuthEnabled { _ = try authorize(.rangeStream, body, connection, stream: stream) }
    try server.checkKeyOrder(body)
    if let key = RequestSummary.keyOfScan(body) { connection.pointee.noteKey(Excerpt(key)) }
    let limit = min(atOnce, ranges.queue.hasSlot(for: RangeClient(connection)) ? ChunkedRange.chunkBytes : 4 << 20)
    let field = connection.pointee.output.openRangeField()
    let outcome = try server.range(view, body, atOnce: limit, into: &connection.pointee.output)
    guard outcome == .appended, connection.pointee.output.count - field <= limit else {
      return .chunked(outcome == .tooLong ? .scan : .large)
    }
    connection.pointee.output.closeRangeField(at: field)
    return .responded
  }

  /// Logs a response that was aborted partway. Aborts that clients cause are logged only at debug level.
  func logAbortedResponse(_ error: StatusError) {
    let isTheirs = [.cancelled, .deadlineExceeded, .resourceExhausted].contains(error.code)
    context.logger.log(level: isTheirs ? .debug : .error, "a range response was aborted", metadata: ["why": "\(error)"])
  }
}
