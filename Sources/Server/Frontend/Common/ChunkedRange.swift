// A range whose response is produced in chunks as the client reads it. A connection thus buffers at most a chunk or
// two, and no response blocks the loop for long. The frontends add only their framing.
import NeedletailMVCC
import NeedletailMember
import NeedletailSystem
import NeedletailTransport

/// Once it is open, it holds a reader until it is deallocated. Only the reactor's thread accesses it.
final class ChunkedRange {
  /// The size of a chunk in protobuf.
  static var chunkBytes: Int { 256 << 10 }
  /// The size of a chunk when memory or the turn's time is short. Also as JSON, two fit in a connection's allowance.
  private static var smallChunkBytes: Int { 16 << 10 }
  /// The backlog at which production pauses.
  private static var backlogMax: Int { 512 << 10 }

  /// The size is 0 if the scan used up its slice without output. The caller must then yield to other work.
  typealias Chunk = (size: Int, isLast: Bool)

  /// Nil while the range waits for a slot.
  var stream: RangeStream?
  /// While the range waits: its request, and the token that a native connection had when it arrived.
  var request = OutBuffer()
  var token: [UInt8] = []
  let form: RangeStream.Form
  /// Has no body, because the request's bytes do not outlive their batch.
  let call: Call
  private(set) var record: CallRecord
  /// What the range has waited for since `mark_ns`. Between two chunks that is the reactor, unless it is known to be more.
  private var awaited = CallPast.Wait.queue
  private var mark_ns = monotonicNanoseconds()
  /// Identifies the call on its connection.
  let id: UInt32
  let client: RangeClient
  /// Valid for the lifetime of the response.
  let connection: ConnectionPointer
  /// The size of a `.measured` response, once it is known. The frontend writes it at once, so from then on only the
  /// rest of the message may follow, and an error cannot be reported.
  private(set) var size: Int?
  /// The range has a slot, but does not begin until its connection's earlier ranges end or the memory budget recovers.
  var isPostponed = false
  /// A `RangeStep` that runs, or whose results have not been taken.
  var diskRead: DiskRead?
  var hasWaitedForDisk: Bool
  private(set) var progress = ReadProgress()
  /// Set by `prepareChunk`.
  private(set) var nextChunkBytes = ChunkedRange.chunkBytes
  /// The bytes that `produce` has appended, now and at the last call of `hasStalled`.
  private(set) var bytesSent = 0
  private var bytesSeen = 0

  init(_ call: Call, _ record: CallRecord, _ form: RangeStream.Form, _ connection: ConnectionPointer, id: UInt32) {
    self.call = Call(
      call.rpc, startedAt_ns: call.startedAt_ns, timeout_ms: call.timeout_ms)
    (self.record, hasWaitedForDisk) = (record, record.past.diskWaits > 0)
    (self.form, self.connection, self.id, client) = (form, connection, id, RangeClient(connection))
  }

  deinit { request.free() }

  var isWaiting: Bool { stream == nil }

  /// Why the range must wait no longer.
  func expiry(now_ns: UInt64, _ timeouts: RangeTimeouts) -> StatusError? {
    if call.hasExpired(now_ns: now_ns) { return .deadlineExceeded }
    return now_ns >= call.startedAt_ns + timeouts.wait_ms * 1_000_000 ? .tooManyLargeRanges : nil
  }

  func recordProgress() {
    let (written, acknowledged) = connection.pointee.delivery
    var sample = ReadProgress.Sample(
      isOffering: connection.pointee.backlog > 0, written: written, acknowledged: acknowledged)
    if case .grpc(let session) = connection.pointee.payload, let stream = session.stream(id) {
      // A range that is postponed behind unread responses must not keep a slot from others for longer than they do.
      if stream.pointee.heldBytes > 0 || (isPostponed && session.hasUnreadBytes) { sample.isOffering = true }
      if session.isBlocked(stream) { sample.blockedSince_ms = stream.pointee.active_ms }
    }
    progress.record(sample)
  }

  /// Whether the connection can take another chunk. If not, the frontend is called again when it can.
  func prepareChunk(_ calls: inout Calls) -> Bool {
    let isFull = !calls.memory.isHalfUsed && calls.ranges.allowsFullChunk(now_ns: calls.now_ns)
    guard connection.pointee.backlog < (isFull ? Self.backlogMax : Self.smallChunkBytes) else {
      connection.pointee.pauseUntilSent()
      wait(for: .send)
      return false
    }
    guard isReady(&calls) else { return false }
    if isFull { calls.ranges.countFullChunk(now_ns: calls.now_ns) }
    nextChunkBytes = diskRead?.step?.bytesMax ?? (isFull ? Self.chunkBytes : Self.smallChunkBytes)
    return true
  }

  /// False while a disk thread takes the next step. The router calls the frontend again afterwards.
  func isReady(_ calls: inout Calls) -> Bool {
    if let step = diskRead?.step {
      if !step.isDone { wait(for: .disk) }
      return step.isDone
    }
    guard let stream, calls.disk.policy.movesChunks || hasWaitedForDisk || stream.isCold else { return true }
    if client.isMultiplexed, !needsMeasuring {
      // A postponed range may be waiting for this one.
      let chunks = calls.ranges.queue.running.count {
        $0.client == client && !$0.isPostponed && $0.diskRead?.step?.buildsChunk == true
      }
      guard chunks < DiskLimits.chunksPerConnection else { return false }
    }
    let step = RangeStep(
      stream, measuring: needsMeasuring ? calls.server.store.reads.sliceRecords : nil,
      bytesMax: calls.memory.isHalfUsed ? Self.smallChunkBytes : Self.chunkBytes)
    let read = DiskRead(.step(step), WaitingCall(connection.name, stream: id, CallPast()), id: id)
    // A response that has begun can fail only by closing its connection, so it outlives its deadline.
    read.expire(
      at_ns: calls.now_ns + calls.rangePatience_ns, deadline_ns: size == nil && bytesSent == 0 ? call.deadline_ns : .max
    )
    (step.range, diskRead, connection.pointee.awaitsChunk) = (self, read, true)
    calls.disk.enqueue(read, now_ns: calls.now_ns)
    wait(for: .disk)
    return false
  }

  /// A step that has not used the disk counts as the range's own work.
  func endStep() {
    connection.pointee.awaitsChunk = false
    guard awaited == .disk else { return }
    account(to: diskRead?.step?.hasUsedDisk == true ? .disk : nil)
    awaited = .queue
  }

  var needsMeasuring: Bool { form == .measured && size == nil }

  /// Measures the response for one slice. Returns its size, or nil if more slices are needed.
  func measure(_ calls: inout Calls) throws(StatusError) -> Int? {
    assert(needsMeasuring)
    guard let stream, isReady(&calls) else { return nil }
    beginWork()
    defer { endWork(&calls) }
    let step = diskRead.take()?.step
    if let failure = step?.failure { throw failure }
    do throws(MVCCError) {
      if step?.isMeasured == false { return nil }
      if step == nil, try !stream.measure(entriesMax: calls.server.store.reads.sliceRecords) { return nil }
      guard stream.size <= Int(UInt32.max) else { throw .responseTooLarge(limit: Int(UInt32.max)) }
    } catch {
      throw StatusError(error)
    }
    size = stream.size
    return size
  }

  /// Calls `appendChunk` until the connection's backlog is large or the scan must yield. True after the last chunk.
  /// gRPC does not use this, because HTTP/2 flow control paces each stream separately.
  func produce(_ calls: inout Calls, _ appendChunk: () throws(StatusError) -> Chunk) throws(StatusError) -> Bool {
    while prepareChunk(&calls) {
      beginWork()
      defer { endWork(&calls) }
      let chunk = try appendChunk()
      bytesSent += chunk.size
      if chunk.isLast || chunk.size == 0 { return chunk.isLast }
    }
    return false
  }

  /// Appends the next chunk, and returns true if it is the last. The caller must check `out.isRejected`.
  func write(into out: inout OutBuffer, cuts: UnsafeMutablePointer<FrameCuts>? = nil) throws(StatusError) -> Bool {
    assert(!needsMeasuring)
    guard let stream else { return false }
    if let step = diskRead.take()?.step {
      // Another range of the connection may now build a chunk.
      if client.isMultiplexed { connection.pointee.scheduleWork() }
      return try step.write(into: &out, cuts: cuts)
    }
    do { return try stream.write(into: &out, bytesMax: nextChunkBytes, cuts: cuts) } catch { throw StatusError(error) }
  }

  /// Appends the next chunk as a RangeStreamResponse. The caller must truncate
  /// `out` after an error, a failed allocation or a size of 0.
  func writeMessage(into out: inout OutBuffer) throws(StatusError) -> Chunk {
    let field = out.openRangeField()
    let start = out.count
    let isLast = try write(into: &out)
    guard !out.isRejected, out.count > start else { return (0, isLast) }
    out.closeRangeField(at: field)
    return (out.count - field, isLast)
  }

  /// Whether nothing was produced since the last call. A client that has half-closed is then presumed gone.
  func hasStalled() -> Bool {
    defer { bytesSeen = bytesSent }
    return bytesSeen == bytesSent
  }

  /// Frees the range's slot or its place in the queue, and records the call as handled.
  func finished(_ calls: inout Calls, _ code: StatusCode, responseBytes: Int) {
    calls.remove(self)
    count(&calls, code, responseBytes: responseBytes)
  }

  func count(_ calls: inout Calls, _ code: StatusCode, responseBytes: Int) {
    account(to: awaited)
    calls.finish(call, code, responseBytes: responseBytes, with: record)
  }

  // MARK: Where the time goes

  func wait(for next: CallPast.Wait) {
    guard next != awaited else { return }
    account(to: awaited)
    awaited = next
  }

  func beginWork() {
    account(to: awaited)
    awaited = .queue
  }

  func endWork(_ calls: inout Calls) {
    account(to: nil)
    calls.slowFilter.busyUntil_ms = mark_ns / 1_000_000
  }

  /// Nil is the range's own work.
  private func account(to wait: CallPast.Wait?) {
    let now_ns = monotonicNanoseconds()
    if let wait { record.past.add(wait, ns: now_ns - mark_ns) }
    mark_ns = now_ns
  }
}

extension OutBuffer {
  /// Begins field 1 of a RangeStreamResponse, which is a RangeResponse. Returns its offset.
  mutating func openRangeField() -> Int {
    let field = count
    _ = reserve(5)
    advance(5)
    return field
  }

  /// The field's length is a varint padded to four bytes, because it is known only now.
  mutating func closeRangeField(at field: Int) {
    guard !isRejected, let start else { return }
    start.storeBytes(of: 1 << 3 | 2, toByteOffset: field, as: UInt8.self)
    for i in 0..<4 {
      let bits = UInt8(truncatingIfNeeded: (count - field - 5) >> (7 * i)) & 0x7f
      start.storeBytes(of: i < 3 ? bits | 0x80 : bits, toByteOffset: field + 1 + i, as: UInt8.self)
    }
  }
}
