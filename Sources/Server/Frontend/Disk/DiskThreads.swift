// The threads that wait for the disk on behalf of one reactor. They start on demand and end when they are idle, so a
// store that is in memory has none.
import NeedletailBackend
import NeedletailServices
import NeedletailSystem

/// Unchecked Sendable: `mutex` guards all variables. It is never held during a disk read.
final class DiskThreads: @unchecked Sendable {
  private static var idle_ns: UInt64 { 10_000_000_000 }
  /// Dozens of threads would otherwise take the CPU from their reactor.
  private static var niceness: Int32 { 10 }

  private let server: KVServer
  private let threadsMax: Int
  private let wakeReactor: @Sendable () -> Void
  private let mutex = PlainMutex()
  private let condition = Condition()
  private var queued: [DiskRead] = []
  private var finished: [DiskRead] = []
  private var (threads, idleThreads, isStopping) = (0, 0, false)
  /// A thread has been started or signalled, and will call the next one if that is still needed.
  private var isCalling = false

  init(_ server: KVServer, threadsMax: Int, wakeReactor: @escaping @Sendable () -> Void) {
    (self.server, self.threadsMax, self.wakeReactor) = (server, threadsMax, wakeReactor)
  }

  // MARK: The reactor

  /// If no thread can be started, the caller waits for the disk itself.
  func submit(_ reads: [DiskRead]) {
    mutex.lock()
    queued += reads
    guard !unlockAndCall() else { return }
    mutex.lock()
    threads += 1
    mutex.unlock()
    run(idle_ns: 0)
  }

  /// The reads for one turn. More would delay the reads of cached keys. If some remain, the reactor is not woken for them.
  func takeFinished() -> (reads: [DiskRead], hasMore: Bool) {
    mutex.lock()
    defer { mutex.unlock() }
    let reads = finished.takeGroup { _ in true }
    return (reads, !finished.isEmpty)
  }

  /// Drops the queued reads, and waits for the running ones.
  func stop() {
    mutex.lock()
    defer { mutex.unlock() }
    (isStopping, queued) = (true, [])
    condition.signalAll()
    while threads > 0 { condition.wait(mutex) }
    finished = []
  }

  // MARK: The threads

  /// Calls one more thread if reads are queued. False if there is no thread at all.
  @discardableResult private func unlockAndCall() -> Bool {
    let (isNeeded, starts) = (!queued.isEmpty && !isCalling, idleThreads == 0)
    let calls = isNeeded && (!starts || threads < threadsMax)
    if calls { (isCalling, threads) = (true, threads + (starts ? 1 : 0)) }
    mutex.unlock()
    if calls, !starts { condition.signalOne() }
    guard calls, starts,
      (try? Thread("disk", niceness: Self.niceness) { self.run(idle_ns: Self.idle_ns) }.detach()) == nil
    else { return true }
    mutex.lock()
    defer { mutex.unlock() }
    (isCalling, threads) = (false, threads - 1)
    // The others may have become idle meanwhile.
    condition.signalAll()
    return threads > 0
  }

  private func run(idle_ns: UInt64) {
    let reader = try? server.makeReader()
    mutex.lock()
    isCalling = false
    while awaitRead(atMost_ns: idle_ns) { runNext(reader) }
    reader?.free()
    threads -= 1
    if isStopping { condition.signalAll() }
    mutex.unlock()
  }

  private func awaitRead(atMost_ns: UInt64) -> Bool {
    var mayWait = true
    while queued.isEmpty, mayWait, !isStopping {
      idleThreads += 1
      mayWait = condition.wait(mutex, until_ns: monotonicNanoseconds() + atMost_ns)
      (idleThreads, isCalling) = (idleThreads - 1, false)
    }
    return !queued.isEmpty
  }

  private func runNext(_ reader: ReaderHandle?) {
    // Gets share a thread. So the disk's queue can be deeper than the threads are many, and they switch less often.
    let reads = queued.takeGroup { $0.pages != nil }
    unlockAndCall()
    if reads[0].pages == nil {
      reads[0].run(server, reader)
    } else {
      reader?.pin().load(reads.compactMap(\.pages))
      reader?.unpin()
    }
    mutex.lock()
    finished += reads
    guard finished.count == reads.count else { return }
    mutex.unlock()
    wakeReactor()
    mutex.lock()
  }
}

extension [DiskRead] {
  /// Removes the leading reads that `joins` accepts, up to the weight of 16 gets, or else the first read.
  fileprivate mutating func takeGroup(_ joins: (DiskRead) -> Bool) -> [DiskRead] {
    var room = 16
    let end = firstIndex { read in
      room -= read.weight
      return room < 0 || !joins(read)
    }
    // A copy, because the thread sanitizer does not see the reference count that protects a shared buffer.
    let group = prefix(Swift.max(1, end ?? count)).map(\.self)
    removeFirst(group.count)
    return group
  }
}
