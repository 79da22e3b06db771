// The reads of one reactor whose pages are not in memory.
//
// Such a read fails on a guarded view, and waits here without a snapshot while a disk thread loads its pages. Its
// frontend then serves it again from the start, with all checks except ReadIndex, which it has already passed.
import NeedletailBackend
import NeedletailMember
import NeedletailServices
import NeedletailTransport

struct DiskWaits {
  var policy = DiskPolicy()

  private let server: KVServer
  private let metrics: ThreadMetrics
  private let threads: DiskThreads
  /// Made when the policy first wants checks.
  private var residency: ResidencyGuard?
  private var totals = (faults: ThreadReads().waits, checks: 0)
  private var queue: DiskQueue<DiskRead>
  /// The reads with a `failure` that their frontends have not seen.
  private var failed: [DiskRead] = []
  /// When `takeReady` must be called, even if no thread has finished.
  private(set) var wakeBy_ns = UInt64.max
  /// When the next scan for expired reads is due, and the earliest time for it. The interval exceeds the cost of a scan.
  private var (lookBy_ns, nextLook_ns) = (UInt64.max, UInt64(0))

  init(_ context: FrontendContext, reactor: Int, metrics: ThreadMetrics) {
    let (count, group) = (DiskLimits.threads(reactors: context.group.count), context.group)
    (server, self.metrics, queue) = (context.server, metrics, DiskQueue(threads: count))
    threads = DiskThreads(server, threadsMax: count) { group.mailbox(reactor).wake() }
  }

  func free() { threads.stop() }

  @inline(__always) var isEmpty: Bool { queue.count == 0 && wakeBy_ns == .max }

  /// Of the calls that wait here. A range's steps are not among them.
  var connections: [WaitingCalls.Connection] {
    (queue.all.filter { $0.failure == nil } + failed).filter { $0.step == nil }.map {
      ($0.call.slot, $0.call.generation)
    }
  }

  // MARK: Checking

  @inline(never) mutating func updatePolicy(now_ns: UInt64) {
    let database = server.store.database
    let before = exchange(
      &totals, with: (database.isOnDisk ? ThreadReads().waits : totals.faults, residency?.checks ?? 0))
    if policy.update(
      now_ns: now_ns, faults: totals.faults - before.faults, checks: totals.checks - before.checks,
      expectsMisses: database.expectsMisses)
    {
      residency?.forget()
    }
  }

  @inline(never) mutating func guarded(_ view: SnapshotView) -> SnapshotView {
    policy.noteRead(cost: 1)
    if residency == nil { residency = ResidencyGuard(view) }
    return residency?.guarded(view) ?? view
  }

  /// What the last guarded read has lacked.
  var missing: PageSpan? { policy.checksRanges ? residency?.missing : nil }

  /// Call it before a call is served again, and with nil afterwards.
  mutating func setResumed(_ read: DiskRead?) {
    let read = read?.failure == nil ? read : nil
    residency?.noteLoad(of: policy.trustsLoads ? read?.pages : nil)
  }

  // MARK: Waiting

  mutating func add(_ read: DiskRead, now_ns: UInt64, isMemoryShort: Bool) throws(StatusError) {
    policy.noteMiss()
    guard read.hasWaitedBefore || queue.hasRoom(for: read, isMemoryShort: isMemoryShort) else { throw .tooManyRequests }
    if !read.hasWaitedBefore { metrics.countDiskRead() }
    enqueue(read, now_ns: now_ns)
  }

  mutating func enqueue(_ read: DiskRead, now_ns: UInt64) {
    read.since_ns = now_ns
    queue.add(read, isFirst: read.hasWaitedBefore)
    lookBy_ns = min(lookBy_ns, max(read.expiry.at_ns, nextLook_ns))
    wakeBy_ns = min(wakeBy_ns, lookBy_ns)
  }

  /// Call it at the end of a batch.
  @inline(never) mutating func startReads() {
    let reads = queue.start()
    if !reads.isEmpty { threads.submit(reads) }
    metrics.setWaitingForDisk(queue.count)
  }

  /// False if the call does not wait here.
  @discardableResult mutating func cancel(_ connection: ConnectionPointer, id: UInt32) -> Bool {
    guard
      let read = queue.first(of: connection.pointee.slot, where: { $0.id == id && $0.failure == nil && $0.step == nil })
    else {
      return false
    }
    fail(read, .cancelled)
    return true
  }

  mutating func connectionClosed(_ connection: ConnectionPointer) {
    for read in queue.all(of: connection.pointee.slot) { fail(read, .cancelled) }
  }

  /// A thread that runs the read finishes it, but the call does not wait for that.
  mutating func fail(_ read: DiskRead, _ error: StatusError) {
    guard read.failure == nil else { return }
    (read.failure, wakeBy_ns) = (error, 0)
    queue.withdraw(read)
    failed.append(read)
  }

  /// The reads whose wait has ended, for whatever reason.
  mutating func takeReady(now_ns: UInt64) -> [DiskRead] {
    if now_ns >= lookBy_ns { expire(now_ns: now_ns) }
    var ready = exchange(&failed, with: [])
    let (finished, hasMore) = threads.takeFinished()
    for read in finished {
      queue.finish(read)
      if read.failure == nil { ready.append(read) }
    }
    for read in ready { account(read, now_ns: now_ns) }
    if queue.count == 0 { lookBy_ns = .max }
    wakeBy_ns = hasMore ? 0 : lookBy_ns
    startReads()
    return ready
  }

  private mutating func expire(now_ns: UInt64) {
    (lookBy_ns, nextLook_ns) = (.max, now_ns + 1_000 * UInt64(queue.count))
    for read in queue.all where read.failure == nil {
      if read.expiry.at_ns <= now_ns {
        fail(read, read.expiry.isDeadline ? .deadlineExceeded : .timedOut)
      } else {
        lookBy_ns = min(lookBy_ns, max(read.expiry.at_ns, nextLook_ns))
      }
    }
  }

  private mutating func account(_ read: DiskRead, now_ns: UInt64) {
    if let step = read.step {
      guard read.failure == nil, step.hasUsedDisk, let range = step.range else { return policy.noteRead(cost: 64) }
      policy.noteMiss()
      if !exchange(&range.hasWaitedForDisk, with: true) { metrics.countDiskRead() }
    }
    metrics.diskWaits.record(now_ns - read.since_ns, times: 1)
  }
}
