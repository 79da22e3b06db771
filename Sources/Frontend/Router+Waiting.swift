// Continues the calls that have waited for ReadIndex, for the disk or for the slot of a large range.
import NeedletailMember
import NeedletailServices
import NeedletailTransport

extension Router {
  @inline(never)
  mutating func resumeReads(_ table: inout ConnectionTable) {
    // Under a lease, the batch's new reads need not wait just because earlier ones have.
    let (reads, readsWait) = (calls.server.status.reads, calls.readsWait)
    var granted: UInt64
    repeat {
      granted = reads.grantedTicket
      while let batch = calls.waiting.take(granted: granted) {
        calls.beginConfirmedReads()
        resume(batch, nil, &table)
        calls.readsWait = readsWait
        calls.waiting.giveBack(batch)
      }
    } while calls.waiting.hasTickets && reads.waitOn(Int(calls.reactor), seen: granted)
    calls.pacing.served(through: granted)
    for var batch in calls.waiting.takePostponed() {
      calls.beginConfirmedReads()
      calls.disk.earlierWaits = Int(batch.calls[0].diskWaits)
      resume(batch, nil, &table)
      calls.disk.earlierWaits = 0
      calls.readsWait = readsWait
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
    let readsWait = exchange(&calls.readsWait, with: false)
    var last: ConnectionPointer?
    let reads = calls.disk.takeReady(now_ns: calls.now_ns)
    // Serving one call can end another's range, which must know by then that its step has left the queue.
    for read in reads where read.failure == nil { read.step?.isDone = true }
    for read in reads where read.step == nil {
      calls.disk.setResumed(read)
      read.frame.withUnsafeBytes { resume(read.call, frames: $0, read.failure, after: &last, &table) }
    }
    if let last { settle(last, &table) }
    calls.disk.setResumed(nil)
    calls.readsWait = readsWait
    for read in reads { resume(afterStep: read, &table) }
  }

  private mutating func resume(afterStep read: DiskRead, _ table: inout ConnectionTable) {
    guard let range = read.step?.range, range.diskRead === read else { return }
    if let failure = read.failure { return abort(range, failure, &table) }
    range.connection.pointee.awaitsChunk = false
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

  /// `last` is the connection of the previous call, which has yet to be settled.
  @inline(__always)
  private mutating func resume(
    _ call: WaitingCall, frames: UnsafeRawBufferPointer, _ failure: StatusError?, after last: inout ConnectionPointer?,
    _ table: inout ConnectionTable
  ) {
    guard let connection = table.find(slot: call.slot, generation: call.generation) else {
      // The other frontends finished their calls when the connection closed.
      return native.fail(&calls, frames, since_ns: call.since_ns, .cancelled, nil)
    }
    if connection != last {
      if let last { settle(last, &table) }
      table.prepareOutput(connection)
    }
    last = connection
    connection.pointee.deferredResponses -= 1
    table.touch(connection)
    switch connection.pointee.payload {
    case .native: native.resume(&calls, connection, call, frames: frames, failure)
    case .http: http.resume(&calls, connection, call, frames: frames, failure)
    case .grpc: grpc.resume(&calls, connection, call, frames: frames, failure)
    case .undecided: break
    }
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
    for range in calls.ranges.queue.running { range.recordProgress() }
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
