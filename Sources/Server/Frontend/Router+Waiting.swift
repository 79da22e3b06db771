// Continues the calls that have waited for ReadIndex, for the disk or for the slot of a large range.
import NeedletailMember
import NeedletailServices
import NeedletailTransport

extension Router {
  @inline(never)
  mutating func resumeReads(_ table: inout ConnectionTable) {
    let reads = calls.server.status.reads
    var granted: UInt64
    repeat {
      granted = reads.grantedTicket
      while let batch = calls.waiting.take(granted: granted) {
        calls.beginConfirmedReads()
        resume(batch, nil, &table)
        calls.waiting.giveBack(batch)
      }
    } while calls.waiting.hasTickets && reads.waitOn(Int(calls.reactor), seen: granted)
    calls.pacing.served(through: granted)
    for var batch in calls.waiting.takePostponed() {
      calls.beginConfirmedReads()
      resume(batch, nil, &table)
      batch.free()
    }
    let isLeaderless = calls.server.isLeaderless
    let expired = calls.waiting.takeExpired(calls.now_ns, isLeaderless: isLeaderless, isDenied: calls.state == .denied)
    {
      table.find(slot: $0.slot, generation: $0.generation) == nil
    }
    reject(expired, &table)
  }

  private mutating func reject(_ expired: [(WaitingBatch, StatusError)], _ table: inout ConnectionTable) {
    for (var batch, failure) in expired {
      resume(batch, failure, &table)
      batch.free()
    }
  }

  /// These calls have passed ReadIndex, and no later snapshot is older than the one that they were to read.
  @inline(never)
  mutating func resumeDiskReads(_ table: inout ConnectionTable) {
    var last: ConnectionPointer?
    let reads = calls.disk.takeReady(now_ns: calls.now_ns)
    // Serving one call can end another's range, which must know by then that its step has left the queue.
    for read in reads where read.failure == nil { read.step?.isDone = true }
    for read in reads where read.step == nil {
      calls.disk.setResumed(read)
      read.frame.withUnsafeBytes { resume(read.resumedCall, frames: $0, read.failure, after: &last, &table) }
    }
    if let last { settle(last, &table) }
    calls.disk.setResumed(nil)
    for read in reads { resume(afterStep: read, &table) }
  }

  private mutating func resume(afterStep read: DiskRead, _ table: inout ConnectionTable) {
    guard let range = read.step?.range, range.diskRead === read else { return }
    if let failure = read.failure { return abort(range, failure, &table) }
    range.endStep()
    if range.client.isMultiplexed { grpc.resume(range) } else { range.connection.pointee.pauseUntilDrained() }
    table.touch(range.connection)
  }

  /// Serves calls whose wait has ended, or fails them with `failure`.
  private mutating func resume(_ batch: WaitingBatch, _ failure: StatusError?, _ table: inout ConnectionTable) {
    var last: ConnectionPointer?
    for (i, call) in batch.calls.enumerated() {
      if failure == nil, i % getGroupLimit == 0 { grpc.gets.find(&calls, batch, from: i, &table) }
      resume(call, frames: batch.frames(of: call), failure, after: &last, &table)
    }
    grpc.gets.removeAll()
    if let last { settle(last, &table) }
  }

  /// The one way out of the waits for ReadIndex and the disk. `last` is the connection of the previous call, which has yet to
  /// be settled.
  @inline(__always)
  private mutating func resume(
    _ call: WaitingCall, frames: UnsafeRawBufferPointer, _ failure: StatusError?, after last: inout ConnectionPointer?,
    _ table: inout ConnectionTable
  ) {
    let connection = table.find(slot: call.slot, generation: call.generation)
    if let connection, connection != last {
      if let last { settle(last, &table) }
      table.prepareOutput(connection)
      last = connection
    }
    var past = call.past
    past.isConfirmed = true
    let outer = calls.enter(past)
    defer { calls.leave(outer) }
    // The other frontends finished their calls when the connection closed.
    guard let connection else { return native.cancel(&calls, frames, of: departed[(call.slot, call.generation)]) }
    connection.pointee.endWait()
    table.touch(connection)
    switch connection.pointee.payload {
    case .native: native.resume(&calls, connection, stream: call.stream, frames: frames, token: call.token, failure)
    case .http: http.resume(&calls, connection, stream: call.stream, failure)
    case .grpc: grpc.resume(&calls, connection, stream: call.stream, failure)
    case .undecided: break
    }
  }

  /// Each connection counts exactly its entries in the queues. Otherwise it would stop reading, or never close.
  func countsWaitingCalls(_ table: borrowing ConnectionTable) -> Bool {
    var counts: [ConnectionPointer: Int32] = [:]
    for name in calls.waiting.connections + calls.disk.connections {
      if let connection = table.find(slot: name.slot, generation: name.generation) {
        counts[connection, default: 0] += 1
      }
    }
    for range in calls.ranges.queue.waiting where !range.client.isMultiplexed {
      counts[range.connection, default: 0] += 1
    }
    var slot = 0
    while let connection = table.occupied(from: &slot) {
      if case .queued = HTTPConnection.of(connection)?.exchange?.phase { counts[connection, default: 0] += 1 }
      let queued = connection.pointee.queuedCalls
      guard queued == counts[connection] ?? 0, queued <= connection.pointee.deferredResponses else { return false }
    }
    return true
  }

  private mutating func settle(_ connection: ConnectionPointer, _ table: inout ConnectionTable) {
    if case .grpc(let session) = connection.pointee.payload { grpc.settle(&calls, session) }
    // Have the reactor continue a chunked response once the output drains. Only after `receive` does the reactor check
    // for one by itself.
    if connection.pointee.isProducing { connection.pointee.pauseUntilDrained() }
    table.sendIfLarge(connection)
  }

  // MARK: - Large ranges

  @inline(never)
  mutating func resumeRanges(_ table: inout ConnectionTable) {
    fillSlots(&table)
    let timeouts = calls.context.rangeTimeouts
    guard calls.ranges.beginCheck(now_ns: calls.now_ns, timeouts) else { return }
    for range in calls.ranges.queue.waiting {
      if let error = range.expiry(now_ns: calls.now_ns, timeouts) { abort(range, error, &table) }
    }
    for range in calls.ranges.queue.running {
      range.recordProgress()
      if range.progress.mustBeReported(timeouts) {
        calls.log.writeUnread(range.call.rpc, range.record, now_ns: calls.now_ns)
      }
    }
    while let range = longestUnreadRange(timeouts) {
      abort(range, .responseNotRead, &table)
      fillSlots(&table)
    }
  }

  /// Among the unread responses whose slot another request waits for.
  private func longestUnreadRange(_ timeouts: RangeTimeouts) -> ChunkedRange? {
    calls.ranges.queue.running.filter {
      $0.progress.hasStopped(timeouts) && calls.ranges.queue.wantsSlot(of: $0.client)
    }
    .max { $0.progress.idleChecks < $1.progress.idleChecks }
  }

  private mutating func fillSlots(_ table: inout ConnectionTable) {
    while let range = calls.ranges.queue.next() {
      do { try calls.openAfterWait(range) } catch {
        abort(range, error, &table)
        continue
      }
      switch range.connection.pointee.payload {
      case .native: native.resume(range)
      case .http: http.resume(range)
      case .grpc: grpc.resume(range)
      case .undecided: break
      }
      table.touch(range.connection)
    }
  }

  private mutating func abort(_ range: ChunkedRange, _ error: StatusError, _ table: inout ConnectionTable) {
    abort(range, error)
    table.touch(range.connection)
  }

  /// The connection must be touched afterwards.
  mutating func abort(_ range: ChunkedRange, _ error: StatusError) {
    calls.remove(range)
    switch range.connection.pointee.payload {
    case .native: native.abort(&calls, range, error)
    case .http: http.abort(&calls, range, error)
    case .grpc: grpc.abort(&calls, range, error)
    case .undecided: break
    }
  }
}
