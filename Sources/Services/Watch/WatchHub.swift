// The watch hub: one thread that knows all watchers and gives each commit's changes to those who want them.
//
// The rules that make it right:
//   - `through` is the last revision that the hub has seen. A synced watcher has been sent everything up to it; the hub gets
//     blocks of changes (after, through], and a block that does not join on makes every synced watcher a lagging one.
//   - A lagging watcher has a position, up to which everything was sent, and gets the rest from the ring of recent blocks or
//     from the log, read by another thread. It becomes synced again when its position has reached `through`.
//   - A stream has a budget of bytes on their way. Beyond it nothing is sent: its watchers lag, parked, until its client
//     has taken half of it. So a slow client costs its budget and nothing more, and nobody waits for it.
// Positions only ever move on with what was sent, and only to ends of revisions: no gap, no duplicate, no reordering.
//
// Everything about a stream comes through the inbox, in order; all answers of a turn leave together, one mail for each
// reactor. The hub reads no storage but two words, and takes no lock.
import Logging
import NeedletailBackend
import NeedletailMVCC
import NeedletailMember
import NeedletailMessages
import NeedletailThreads

/// Sendable: the worker is made for it; the rest belongs to the thread.
package final class WatchHub: WorkerService, @unchecked Sendable {
  enum Message: Sendable {
    case feed(FeedItem)
    case create(ResponseStream, WatchCreate, revision: UInt64)
    case cancel(ResponseStream, watchID: Int64)
    case progress(ResponseStream, revision: UInt64)
    /// A request that asks for nothing.
    case nothing(ResponseStream)
    case closed(ResponseStream)
    case drained(ResponseStream)
    case caughtUp(CatchUpResult)
  }

  /// Where the apply thread brings changes.
  package let feed: EventFeed
  package let figures = WatchFigures()
  let options: WatchOptions
  let store: Store
  let status: NodeStatus
  let logger: Logger
  /// Monotonic nanoseconds.
  let clock: @Sendable () -> UInt64
  private let sink: any ReplySink
  private let latch: Latch
  let worker = Worker<Message>("watch")
  private let catchUp: CatchUpThread

  // The thread's own.
  var streams: [ObjectIdentifier: WatchStream] = [:]
  /// Has all synced watchers, and for a while some that are synced no more: see `unsync`.
  var index = WatchIndex()
  private var stale: [Watcher] = []
  /// Streams whose watchers are being forgotten.
  var closing: [WatchStream] = []
  /// Changes are captured, and the state below holds. False while nobody watches.
  var isActive = false
  var watcherCount = 0
  /// By connection, while it has any.
  var connectionCounts: [CallName.Connection: Int] = [:]
  var keyBytes = 0
  /// The last revision seen.
  var through: UInt64 = 0 {
    didSet { ahead.pass(oldValue, through: through) }
  }
  private var ahead = AheadWatchers()
  var ring = EventRing()
  /// Lagging watchers that wait for a reading, first come, first served.
  var queue = LagQueue()
  /// Streams that have been sent all of a revision that came in parts.
  var unfragmented: [WatchStream] = []
  private var isReading = false
  /// Streams with something to do at the end of the turn.
  var progressStreams: [ObjectIdentifier: WatchStream] = [:]
  var notifiedStreams: [ObjectIdentifier: WatchStream] = [:]
  /// No stream is to hear of progress before.
  var notifyBy_ns = UInt64.max
  private var requestedStreams: [WatchStream] = []
  private var outbox: [UInt16: StreamDelivery] = [:]
  /// Bytes on their way on all streams, as of the last look.
  var outstandingBytes = 0
  private var counted_ns: UInt64 = 0
  /// Paused streams whose clients take what they get, but whose next message is large.
  var crowdedOut: [WatchStream] = []
  private var reader: ReaderHandle?
  /// What users may do, as of the last look.
  var rights = RightsBook(UserTable())
  var rightsVersion: UInt64 = 0

  package init(
    _ store: Store, status: NodeStatus, sink: any ReplySink, latch: Latch, options: WatchOptions, logger: Logger,
    clock: @escaping @Sendable () -> UInt64 = monotonicNanoseconds
  ) {
    self.clock = clock
    self.store = store
    self.status = status
    self.sink = sink
    self.latch = latch
    self.options = options
    self.logger = logger
    let worker = worker
    feed = EventFeed(waitingBytesMax: options.ringBytes, captureBytesMax: options.ringBytes) { worker.post(.feed($0)) }
    catchUp = CatchUpThread(store, options: options, figures: figures) { worker.post(.caughtUp($0)) }
  }

  package func start() throws(ThreadError) {
    try catchUp.start()
    try worker.start { self.run() }
  }

  package func stop() {
    worker.stop()
    catchUp.stop()
    closeReaders()
  }

  /// The database's file is closed when nobody holds a snapshot.
  private func closeReaders() {
    reader.take()?.free()
    for stream in Array(streams.values) + closing {
      for watcher in stream.watchers.values { watcher.place = nil }
    }
  }

  /// Any thread; never blocks.
  func post(_ message: Message) { worker.post(message) }

  func run() {
    openReader()
    while let messages = worker.next(until_ns: waitsUntil_ns) { turn(messages) }
  }

  private func openReader() {
    do { reader = try reader ?? store.database.makeReader() } catch { latch.fail("watch: \(error)") }
  }

  private func turn(_ messages: [Message]) {
    for message in messages { handle(message) }
    // More than can have come meanwhile.
    clearAway(most: max(options.removalsPerTurn, 4 * messages.count))
    if isCrowded { countOutstanding() }
    if !crowdedOut.isEmpty { letIn() }
    figures.outstandingBytes.store(outstandingBytes, ordering: .relaxed)
    goOnBehindFragments()
    answerProgress()
    notifyProgress()
    startReading()
    tellRequestsTaken()
    flush()
  }

  // MARK: For the simulator, which does not start the threads

  package func takeTurn() {
    openReader()
    turn(worker.takeWaiting())
  }

  package func readPast() { catchUp.turn(catchUp.worker.takeWaiting()) }

  /// No longer than until some stream is to hear of progress, and not at all while there is something to clear away.
  private var waitsUntil_ns: UInt64 {
    guard stale.isEmpty, closing.isEmpty else { return 0 }
    return crowdedOut.isEmpty ? notifyBy_ns : min(notifyBy_ns, clock() + 50_000_000)
  }

  private func handle(_ message: Message) {
    switch message {
    case .feed(.block(let block)):
      feed.taken(block)
      if isActive { take(block) }
    case .feed(.gap(let revision)): if isActive { skip(to: revision) }
    case .feed(.rights): judgeAll()
    case .create(let answers, let request, let revision): create(request, on: requested(answers), seen: revision)
    case .cancel(let answers, let watchID): cancel(watchID, on: requested(answers))
    case .progress(let answers, let revision):
      let stream = requested(answers)
      stream.progressWanted = max(stream.progressWanted ?? 0, revision)
      progressStreams[ObjectIdentifier(answers)] = stream
    case .nothing(let answers): _ = requested(answers)
    case .closed(let answers): close(answers)
    case .drained(let answers): drained(answers)
    case .caughtUp(let result):
      isReading = false
      take(result)
    }
  }

  /// The stream that a request came on; the first makes it.
  private func requested(_ answers: ResponseStream) -> WatchStream {
    let id = ObjectIdentifier(answers)
    let stream: WatchStream
    if let found = streams[id] {
      stream = found
    } else {
      stream = WatchStream(answers)
      streams[id] = stream
      figures.streams.wrappingAdd(1, ordering: .relaxed)
    }
    if stream.requestsTaken == 0 { requestedStreams.append(stream) }
    stream.requestsTaken += 1
    return stream
  }

  private func tellRequestsTaken() {
    requestedStreams.removeAll { stream in
      // Whoever is to be told so much later asks for no more meanwhile.
      if stream.held.count >= options.heldMax, !stream.isClosed { return false }
      if stream.requestsTaken > 0 { delivery(for: stream).addTaken(stream.answers, requests: stream.requestsTaken) }
      stream.requestsTaken = 0
      return true
    }
  }

  // MARK: The first watcher and the last

  /// From here on nothing passes unseen: see `EventFeed`.
  func activate() {
    guard !isActive, let reader else { return }
    feed.turnOn()
    isActive = true
    through = reader.pin().word(StoreWord.revision)
    reader.unpin()
    ring.removeAll(floor: through)
  }

  /// The oldest revision that can be read.
  var compactedRevision: UInt64 {
    guard let reader else { return 0 }
    defer { reader.unpin() }
    return reader.pin().word(StoreWord.compactedRevision)
  }

  func deactivateIfIdle() {
    guard isActive, watcherCount == 0 else { return }
    feed.turnOff()
    isActive = false
    ring.removeAll(floor: 0)
  }

  // MARK: The index

  /// From here on the watcher is sent what happens.
  func sync(_ watcher: Watcher) {
    worker.assertOnThread()
    watcher.state = .synced
    index.insert(watcher)
    if watcher.position > through { ahead.add(watcher) }
  }

  /// A synced watcher no longer is; the caller gives it another state. One client may have very many that all end at
  /// once, by one event or with their stream, so that others would wait long if all left the index there and then.
  func unsync(_ watcher: Watcher) {
    worker.assertOnThread()
    if watcher.position > through { ahead.remove(watcher) }
    stale.append(watcher)
  }

  private func clearAway(most: Int) {
    for _ in 0..<most {
      if let watcher = stale.popLast() {
        // It may have come back meanwhile.
        if watcher.state != .synced { index.remove(watcher) }
      } else if let stream = closing.last {
        if let watcher = stream.leaving.next() {
          forget(watcher)
        } else {
          closing.removeLast()
          catchUp.letGo(stream)
          deactivateIfIdle()
        }
      } else {
        return
      }
    }
  }

  // MARK: Sending

  func header(_ revision: UInt64) -> ResponseHeader {
    ResponseHeader(
      clusterID: store.identity.clusterID, memberID: store.identity.memberID, revision: Int64(clamping: revision),
      raftTerm: status.term.load(ordering: .relaxed))
  }

  /// What the stream's reactor is sent at the end of the turn.
  func delivery(for stream: WatchStream) -> StreamDelivery {
    worker.assertOnThread()
    let reactor = stream.answers.address.reactor
    if let open = outbox[reactor] {
      // A long turn's first answers must not wait for its last.
      if open.items.count < 4096 { return open }
      sink.deliver(open, to: reactor)
    }
    let made = StreamDelivery()
    outbox[reactor] = made
    return made
  }

  private func flush() {
    guard !outbox.isEmpty else { return }
    for (reactor, delivery) in outbox { sink.deliver(delivery, to: reactor) }
    outbox.removeAll(keepingCapacity: true)
  }

  /// Sends a message without events.
  func send(_ response: WatchResponse, on stream: WatchStream) {
    if let id = stream.fragmented, response.watchID != id || response.created { return stream.held.append(response) }
    let size = delivery(for: stream).add(stream.answers) { response.encode(to: &$0) }
    count(size, on: stream)
  }

  func count(_ size: Int, on stream: WatchStream) {
    stream.postedBytes += size
    outstandingBytes += size
  }

  /// Postings are added as they are made; what clients have taken is looked up when it seems too much.
  private func countOutstanding() {
    let now = clock()
    guard now - counted_ns > max(10_000_000, UInt64(streams.count) * 100) else { return }
    counted_ns = now
    outstandingBytes = streams.values.reduce(0) { $0 + $1.outstandingBytes }
  }

  // MARK: Reading the past

  private func startReading() {
    guard !isReading, !queue.isEmpty else { return }
    let watchers = queue.take(most: options.membersPerRead)
    guard let start = watchers.first?.position else { return }
    let members = watchers.map { watcher in
      watcher.state = .reading
      return CatchUpMember(watcher)
    }
    isReading = true
    catchUp.read(
      CatchUpJob(
        members: members, start: start, ring: ring, compacted: compactedRevision, place: watchers.first?.place))
  }
}
