// The watch hub: one thread that owns all watchers and sends each commit's changes to the matching ones.
//
// Correctness rests on these rules:
// - `through` is the last revision that the hub has seen. A synced watcher has been sent everything up to it. The hub
//   receives blocks of changes (after, through]. A gap between blocks turns synced watchers into lagging ones.
// - A lagging watcher has been sent everything up to its position. Other threads read the rest from the ring of
//   recent blocks or from the MVCC history. The watcher is synced again when its position reaches `through`.
// - Each stream has a budget of bytes in flight. Beyond it no events are sent, and its watchers lag and are parked
//   until the client has read nearly all of it. A slow client therefore costs only its budget and delays no other.
// - A position advances only over events that were sent, and only to the end of a revision. No event is lost,
//   duplicated or reordered.
// - The header of an event response has the watcher's new position. etcd sends the store's revision there, but clients
//   that resume from the header, and etcd's gRPC proxy when it merges watches, would then skip the rest of a backlog.
//
// All messages about a stream arrive in order through the inbox. The responses of a turn leave together, in one
// delivery per reactor. The hub takes no lock, and reads only the current and the compacted revision from storage.
import NeedletailBackend
import NeedletailMVCC
import NeedletailMember
import NeedletailMessages
import NeedletailSystem

/// Sendable: the worker is thread-safe. The rest belongs to the thread.
package final class WatchHub: WorkerService, @unchecked Sendable {
  enum Message: Sendable {
    case feed(FeedItem)
    case create(ResponseStream, WatchCreate, revision: UInt64)
    case cancel(ResponseStream, watchID: Int64)
    case progress(ResponseStream, revision: UInt64)
    /// An empty request.
    case nothing(ResponseStream)
    case closed(ResponseStream)
    case drained(ResponseStream)
    case caughtUp(CatchUpResult)
  }

  /// Receives changes from the apply thread.
  package let feed: EventFeed
  package let figures = WatchMetrics()
  let options: WatchOptions
  private let store: Store
  private let status: NodeStatus
  /// Monotonic nanoseconds.
  let clock: @Sendable () -> UInt64
  private let latch: Latch
  let worker = Worker<Message>("watch")
  private let catchUpThreads: [CatchUpThread]

  // The fields below belong to the thread.
  var streams = WatchStreamTable()
  var counts = WatcherCounts()
  /// Every event reads this and `budget`, and each check of exclusivity would cost it 100 instructions.
  @exclusivity(unchecked) var synced = SyncedWatchers()
  var catchUp: CatchUpScheduler
  /// The catch-up threads after the first start when they get a read. 0 in the simulator.
  private var startedThreads = 0
  var progress: WatchProgress
  @exclusivity(unchecked) var budget: WatchBudget
  var authorizer: WatchAuthorizer
  private var outbox: WatchOutbox
  /// No stream has an earlier `reportAt_ns`.
  var nextReport_ns = UInt64.max
  /// Whether changes are captured, and `through` and the ring are valid. False while there are no watchers.
  private(set) var isActive = false
  private var reader: ReaderHandle?

  var through: UInt64 { synced.through }

  /// `readers` is the most threads that read for lagging watchers.
  package init(
    _ store: Store, status: NodeStatus, sink: any ReplySink, latch: Latch, options: WatchOptions, readers: Int,
    clock: @escaping @Sendable () -> UInt64 = monotonicNanoseconds
  ) {
    self.clock = clock
    self.store = store
    self.status = status
    self.latch = latch
    self.options = options
    progress = WatchProgress(interval_ms: options.progress_ms, clock: clock)
    budget = WatchBudget(options)
    authorizer = WatchAuthorizer(status)
    outbox = WatchOutbox(sink)
    let worker = worker
    feed = EventFeed(waitingBytesMax: options.ringBytes, captureBytesMax: options.ringBytes) { worker.post(.feed($0)) }
    catchUp = CatchUpScheduler(threads: readers)
    var shared = options
    shared.collectedBytes /= readers
    catchUpThreads = (0..<readers).map { [figures] _ in
      CatchUpThread(store, options: shared, figures: figures) { worker.post(.caughtUp($0)) }
    }
  }

  package func start() throws(ThreadError) {
    try catchUpThreads[0].start()
    startedThreads = 1
    try worker.start { self.run() }
  }

  package func stop() {
    worker.stop()
    for thread in catchUpThreads { thread.stop() }
    closeReaders()
  }

  /// Releases all snapshots, because the database file closes only when none is held.
  private func closeReaders() {
    reader.take()?.free()
    for stream in Array(streams.open.values) + streams.closing {
      for watcher in stream.watchers.values { watcher.place = nil }
    }
  }

  /// Any thread; never blocks.
  func post(_ message: Message) { worker.post(message) }

  func run() {
    openReader()
    while let messages = worker.next(until_ns: wakeDeadline_ns) { turn(messages) }
  }

  private func openReader() {
    do { reader = try reader ?? store.database.makeReader() } catch { latch.fail("watch: \(error)") }
  }

  private func turn(_ messages: [Message]) {
    for message in messages { handle(message) }
    // Remove more watchers than this turn can have added.
    removeStale(most: max(options.removalsPerTurn, 4 * messages.count))
    if budget.isExhausted { budget.recount(streams.open.values, now_ns: clock()) }
    if budget.hasWaiters { resumeSharedBudgetWaiters() }
    figures.outstandingBytes.store(budget.outstandingBytes, ordering: .relaxed)
    resumeAfterFragments()
    respondToProgress()
    notifyProgress()
    if nextReport_ns != .max { reportUnreadStreams() }
    while let job = catchUp.beginRead(membersMax: options.membersPerRead, compacted: { compactedRevision }) {
      thread(for: job).read(job)
    }
    outbox.reportConsumedRequests(heldMax: options.heldMax)
    outbox.flush()
    counts.checkInvariants()
    progress.checkInvariants()
  }

  /// If a thread cannot start, the first one does its work.
  private func thread(for job: CatchUpJob) -> CatchUpThread {
    guard startedThreads > 0 else { return catchUpThreads[job.thread] }
    if job.thread == startedThreads, (try? catchUpThreads[job.thread].start()) != nil { startedThreads += 1 }
    return catchUpThreads[job.thread < startedThreads ? job.thread : 0]
  }

  // MARK: For the simulator, which does not start the threads

  package func takeTurn() {
    openReader()
    turn(worker.takeWaiting())
  }

  package func runCatchUp(where isRun: () -> Bool = { true }) {
    for thread in catchUpThreads where isRun() { thread.turn(thread.worker.takeWaiting()) }
  }

  /// The thread waits at most until the next progress notification, and not at all while watchers remain to be removed.
  private var wakeDeadline_ns: UInt64 {
    guard !synced.hasStale, streams.closing.isEmpty else { return 0 }
    return min(progress.due_ns, nextReport_ns, budget.hasWaiters ? clock() + 50_000_000 : .max)
  }

  private func handle(_ message: Message) {
    switch message {
    case .feed(.block(let block)):
      feed.taken(block)
      if isActive { take(block) }
    case .feed(.gap(let revision)): if isActive { skip(to: revision) }
    case .feed(.baseCopy(let revision)): if isActive { endAll(afterBaseCopyAt: revision) }
    case .feed(.rights): reauthorizeAll()
    case .create(let responses, let request, let revision): create(request, on: requested(responses), seen: revision)
    case .cancel(let responses, let watchID): cancel(watchID, on: requested(responses))
    case .progress(let responses, let revision):
      let stream = requested(responses)
      progress.request(revision, on: stream)
    case .nothing(let responses): _ = requested(responses)
    case .closed(let responses): close(responses)
    case .drained(let responses): drained(responses)
    case .caughtUp(let result):
      catchUp.endRead(on: result.thread)
      take(result)
    }
  }

  /// Counts a request and returns its stream. The first request creates the stream.
  private func requested(_ responses: ResponseStream) -> WatchStream {
    let found = streams[responses]
    if found == nil { figures.streams.wrappingAdd(1, ordering: .relaxed) }
    let stream = found ?? streams.add(responses)
    outbox.countRequest(on: stream)
    return stream
  }

  // MARK: Activation

  /// Starts the feed. No later commit is missed: see `EventFeed`.
  func activate() {
    guard !isActive, let reader else { return }
    feed.turnOn()
    isActive = true
    synced.advance(to: reader.pin().word(StoreWord.revision))
    reader.unpin()
    catchUp.resetRing(floor: through)
  }

  /// The oldest revision that can be read.
  var compactedRevision: UInt64 {
    guard let reader else { return 0 }
    defer { reader.unpin() }
    return reader.pin().word(StoreWord.compactedRevision)
  }

  /// The oldest revision at which a watch can start.
  var oldestEvents: UInt64 {
    guard let reader else { return 0 }
    defer { reader.unpin() }
    return store.oldestEvents(reader.pin())
  }

  func deactivateIfIdle() {
    guard isActive, counts.total == 0 else { return }
    feed.turnOff()
    isActive = false
    catchUp.resetRing(floor: 0)
  }

  // MARK: Deferred removal

  private func removeStale(most: Int) {
    for _ in 0..<most {
      if synced.removeOneStale() { continue }
      guard let stream = streams.closing.last else { return }
      if let watcher = stream.leaving.next() {
        forget(watcher)
      } else {
        streams.removeLastClosing()
        catchUpThreads[0].letGo(stream)
        deactivateIfIdle()
      }
    }
  }

  // MARK: Sending

  /// A watcher that replays history gets the term of the hub's revision, because only the watcher is behind.
  func header(_ revision: UInt64) -> ResponseHeader {
    let term =
      mutant(.watchHasCurrentTerm)
      ? status.term.load(ordering: .relaxed) : status.appliedTerm(atRevision: max(through, revision))
    return ResponseHeader(
      clusterID: store.identity.clusterID, memberID: store.identity.memberID, revision: Int64(clamping: revision),
      raftTerm: term)
  }

  func delivery(for stream: WatchStream) -> StreamDelivery {
    worker.assertOnThread()
    return outbox.delivery(for: stream)
  }

  /// Sends a message without events.
  func send(_ response: WatchResponse, on stream: WatchStream) {
    if let id = stream.fragmented, response.watchID != id || response.created { return stream.held.append(response) }
    let size = delivery(for: stream).add(stream.responses) { response.encode(to: &$0) }
    budget.charge(size, to: stream)
  }
}
