// The watch hub's rules, one per test: the response to each request, and its timing.
import Foundation
import NeedletailSystem
import NeedletailMVCC
import NeedletailTransport
import Testing

@testable import NeedletailServer
@testable import NeedletailServices

@Suite struct WatchTests {
  private func bytes(_ text: String) -> Bytes { Bytes(text.utf8) }

  private func start(_ adjust: (inout NodeOptions) -> Void = { _ in }) throws -> (RunningNode, TemporaryDirectory) {
    let directory = try TemporaryDirectory()
    let running = try RunningNode(directory.path, adjust)
    running.openStreams()
    return (running, directory)
  }

  /// Creates watches and waits until the server has registered them, so that they see every later change.
  private func begin(_ watches: [SeenWatch], on stream: SeenStream, _ running: RunningNode) throws {
    for watch in watches { try running.watch(watch, on: stream) }
    try #require(running.sink.streams.wait { watches.allSatisfy { $0.id != nil || $0.isCancelled } })
  }

  /// The watches of a closed stream are removed gradually. Between two events, the hub removes at most one turn's
  /// limit.
  @Test func watchesOfAClosedStreamAreRemovedGraduallyWhileOtherStreamsStillGetEvents() throws {
    let (running, directory) = try start { $0.watch.removalsPerTurn = 0 }
    defer { withExtendedLifetime(directory) { running.node.stop() } }
    let (many, other) = (running.sink.streams.open(), running.sink.streams.open())
    let watches = (0..<20_000).map { SeenWatch(key: bytes("many/\($0)"), end: bytes("many/\($0)~")) }
    try begin(watches, on: many, running)
    let one = SeenWatch(key: bytes("one"))
    try begin([one], on: other, running)
    running.sink.streams.close(many)
    running.node.server.endWatch(many.responses)
    for i in 1...10 {
      _ = try running.put(bytes("one"), [UInt8(i)])
      #expect(running.sink.streams.wait { one.events.count == i })
    }
    // Each message triggers a few removals, and there were about a dozen messages.
    #expect(running.node.watch.figures.watchers.load(ordering: .relaxed) > 19_000)
    #expect(running.node.watch.figures.streams.load(ordering: .relaxed) == 1)
  }

  /// Many range watches that match one large event do not all get a copy at once. Each receives it when it has
  /// capacity.
  @Test(.tags(.long)) func aLargeEventReachesAllWatchersEvenIfItsCopiesExceedTheMemoryLimit() throws {
    let (running, directory) = try start { $0.watch.collectedBytes = 4 << 20 }
    defer { withExtendedLifetime(directory) { running.node.stop() } }
    let stream = running.sink.streams.open()
    let watches = (0..<300).map { SeenWatch(key: bytes("a\($0)"), end: bytes("b\($0)")) }
    try begin(watches, on: stream, running)
    for i in 1...2 { _ = try running.put(bytes("b"), Bytes(repeating: UInt8(i), count: 500_000)) }
    #expect(running.sink.streams.wait { watches.allSatisfy { $0.events.count == 2 } })
    #expect(try running.waitForProgress(stream, to: 3))
    #expect(watches.allSatisfy { $0.wrong == nil && $0.events.map(\.kv.modRevision) == [2, 3] })
  }

  /// Every read of past revisions creates an index, so its groups must be freed with it.
  @Test func destroyingTheIndexOfWatchedKeysDoesNotLeakItsWatcherGroups() {
    let member = bytes("a").withUnsafeBytes { key in
      WatchMember(
        WatchInterest(
          keys: WatchedKeys(key: key, rangeEnd: UnsafeRawBufferPointer(start: nil, count: 0)), skipsPuts: false,
          skipsDeletes: false, withPrevious: false))
    }
    weak var group: WatchGroup?
    do {
      var index = WatchIndex()
      index.insert(member)
      group = member.group
      withExtendedLifetime(index) { #expect(group != nil) }
    }
    #expect(group == nil)
  }

  @Test func watchesReceiveTheEventsThatMatchTheirRangeAndFilters() throws {
    let (running, directory) = try start()
    defer { withExtendedLifetime(directory) { running.node.stop() } }
    let stream = running.sink.streams.open()
    let one = SeenWatch(key: bytes("a"), prevKV: true)
    let prefix = SeenWatch(key: bytes("a"), end: bytes("b"))
    let deletes = SeenWatch(key: [0], end: [0], skipsPuts: true)
    let puts = SeenWatch(key: [0], end: [0], prevKV: true, skipsDeletes: true)
    try begin([one, prefix, deletes, puts], on: stream, running)
    _ = try running.put(bytes("a"), bytes("1"))
    _ = try running.put(bytes("a"), bytes("2"))
    _ = try running.put(bytes("ab"), bytes("3"))
    _ = try running.put(bytes("c"), bytes("4"))
    _ = try running.delete(bytes("a"), bytes("ab"))
    #expect(try running.waitForProgress(stream, to: 6))
    #expect(one.events.map(\.kv.modRevision) == [2, 3, 6])
    #expect(one.events.map { $0.prevKV?.value } == [nil, bytes("1"), bytes("2")])
    #expect(one.events.last?.kind == .delete && one.events.last?.kv.value == [])
    #expect(prefix.events.map(\.kv.modRevision) == [2, 3, 4, 6])
    #expect(prefix.events.allSatisfy { $0.prevKV == nil })
    #expect(deletes.events.map(\.kv.modRevision) == [6])
    #expect(puts.events.map(\.kv.modRevision) == [2, 3, 4, 5])
    #expect(one.id == 0 && prefix.id == 1 && deletes.id == 2 && puts.id == 3)
    #expect(stream.requestsConsumed == 5, "each request is told as taken")
  }

  /// The start revisions are 0, a past one, the compacted one, one below it, the next one and a future one.
  @Test func aWatchStartsAtAnyRevisionThatIsNotCompacted() throws {
    let (running, directory) = try start()
    defer { withExtendedLifetime(directory) { running.node.stop() } }
    for i in 2...10 { _ = try running.put(bytes("k"), [UInt8(i)]) }
    #expect(try running.compact(5).status == .ok)
    let stream = running.sink.streams.open()
    let now = SeenWatch(key: bytes("k"))
    let past = SeenWatch(key: bytes("k"), start: 8, prevKV: true)
    let oldest = SeenWatch(key: bytes("k"), start: 5, prevKV: true)
    let gone = SeenWatch(key: bytes("k"), start: 4)
    let laterGone = SeenWatch(key: bytes("k"), start: 12)
    let next = SeenWatch(key: bytes("k"), start: 11)
    let ahead = SeenWatch(key: bytes("k"), start: 14)
    try begin([now, past, oldest, gone, next, ahead], on: stream, running)
    let box = running.sink.streams
    // A progress response covers the whole stream, so it waits while a watch has a future start revision.
    try running.send(WatchRequestView.progress.encoded(), on: stream)
    for i in 11...12 { _ = try running.put(bytes("k"), [UInt8(i)]) }
    #expect(box.wait { now.events.count == 2 && past.events.count == 5 } && box.locked { stream.progress } == 0)
    for i in 13...15 { _ = try running.put(bytes("k"), [UInt8(i)]) }
    #expect(box.wait { stream.progress >= 13 })
    #expect(box.wait { ahead.events.count == 2 && next.events.count == 5 && gone.isCancelled })
    #expect(try running.waitForProgress(stream, to: 15))
    #expect(now.events.map(\.kv.modRevision) == [11, 12, 13, 14, 15])
    #expect(past.events.map(\.kv.modRevision) == Array(8...15))
    #expect(past.events.map { $0.prevKV?.modRevision } == (7...14).map { $0 })
    #expect(oldest.events.map(\.kv.modRevision) == Array(5...15))
    // The value before the compacted revision is no longer readable.
    #expect(oldest.events.map { $0.prevKV?.modRevision } == [nil] + (5...14).map { $0 })
    #expect(gone.events.isEmpty && gone.lost == [4..<5])
    #expect(next.events.map(\.kv.modRevision) == [11, 12, 13, 14, 15])
    #expect(ahead.events.map(\.kv.modRevision) == [14, 15])
    // A compacted revision is unavailable, although it is still in memory.
    #expect(try running.compact(13).status == .ok)
    try running.watch(laterGone, on: stream)
    #expect(box.wait { laterGone.isCancelled } && laterGone.lost == [12..<13] && laterGone.events.isEmpty)
    // A watch that was reported as compacted is removed, and its ID is free.
    #expect(running.node.watch.figures.watchers.load(ordering: .relaxed) == 5)
  }

  /// The value before the compacted revision is omitted, although the hub still has it.
  @Test func aWatchEventAtTheCompactedRevisionHasNoPrevKV() throws {
    let (running, directory) = try start()
    defer { withExtendedLifetime(directory) { running.node.stop() } }
    let stream = running.sink.streams.open()
    let here = SeenWatch(key: bytes("k"), prevKV: true)
    try begin([here], on: stream, running)
    for i in 2...6 { _ = try running.put(bytes("k"), [UInt8(i)]) }
    #expect(try running.waitForProgress(stream, to: 6))
    #expect(try running.compact(5).status == .ok)
    let later = SeenWatch(key: bytes("k"), start: 5, prevKV: true)
    try begin([later], on: stream, running)
    #expect(running.sink.streams.wait { later.events.count == 2 })
    #expect(later.events.map { $0.prevKV?.value } == [nil, [5]])
    #expect(here.events.map { $0.prevKV?.value } == [nil, [2], [3], [4], [5]])
  }

  @Test func aWatchWithAReversedRangeNegativeRevisionOrDuplicateIDIsRejected() throws {
    let (running, directory) = try start()
    defer { withExtendedLifetime(directory) { running.node.stop() } }
    let stream = running.sink.streams.open()
    let backwards = SeenWatch(key: bytes("b"), end: bytes("a"))
    let negative = SeenWatch(key: bytes("b"), start: -1)
    let chosen = SeenWatch(key: bytes("b"))
    let twice = SeenWatch(key: bytes("b"))
    try running.watch(backwards, on: stream)
    try running.watch(negative, on: stream)
    for watch in [chosen, twice] {
      running.sink.streams.locked { stream.creating.append(watch) }
      let key = bytes("b")
      let body = key.withUnsafeBytes { key in
        var view = WatchCreateView()
        view.key = key
        view.watchID = 77
        return WatchRequestView.create(view).encoded()
      }
      try running.send(body, on: stream)
    }
    #expect(running.sink.streams.wait { stream.requestsConsumed == 4 })
    #expect(backwards.wrong == "mvcc: watcher range is empty")
    #expect(negative.wrong == "etcdserver: mvcc: required revision has been compacted")
    #expect(chosen.id == 77 && chosen.wrong == nil)
    #expect(twice.wrong == "mvcc: duplicate watch ID provided on the WatchStream")
    #expect(throws: StatusError.self) { try running.send([0x0a, 0xff], on: stream) }
    // An empty request is ignored.
    try running.send([], on: stream)
    #expect(running.sink.streams.wait { stream.requestsConsumed == 5 })
  }

  @Test func cancellingAWatchLeavesTheOtherWatchesOfItsStreamRunning() throws {
    let (running, directory) = try start()
    defer { withExtendedLifetime(directory) { running.node.stop() } }
    let stream = running.sink.streams.open()
    let kept = SeenWatch(key: bytes("k"))
    let ended = SeenWatch(key: bytes("k"))
    try begin([kept, ended], on: stream, running)
    _ = try running.put(bytes("k"), [1])
    #expect(running.sink.streams.wait { kept.events.count == 1 && ended.events.count == 1 })
    try running.send(WatchRequestView.cancel(watchID: 99).encoded(), on: stream)
    try running.send(WatchRequestView.cancel(watchID: 1).encoded(), on: stream)
    #expect(running.sink.streams.wait { ended.isCancelled })
    _ = try running.put(bytes("k"), [2])
    #expect(running.sink.streams.wait { kept.events.count == 2 })
    #expect(ended.events.count == 1)
    // IDs keep increasing, and the freed one is not reused.
    let late = SeenWatch(key: bytes("k"))
    try running.watch(late, on: stream)
    #expect(running.sink.streams.wait { late.id == 2 })
    running.node.server.endWatch(stream.responses)
    let figures = running.node.watch.figures
    #expect(running.sink.streams.wait { figures.watchers.load(ordering: .relaxed) == 0 })
    #expect(figures.streams.load(ordering: .relaxed) == 0)
  }

  /// The events of one revision arrive together and in key order.
  @Test func aRangeDeletionArrivesAsOneWatchResponseWithThePreviousValues() throws {
    let (running, directory) = try start()
    defer { withExtendedLifetime(directory) { running.node.stop() } }
    for key in ["c", "a", "b"] { _ = try running.put(bytes(key), bytes("old " + key)) }
    let stream = running.sink.streams.open(isSlow: true)
    let watch = SeenWatch(key: [0], end: [0], prevKV: true)
    try running.watch(watch, on: stream)
    let box = running.sink.streams
    #expect(box.wait { stream.waiting.count == 1 })
    _ = try running.delete([0], [0])
    #expect(box.wait { stream.waiting.count == 2 })
    box.read(stream, messages: 2)
    let previous = watch.events.compactMap { $0.prevKV?.value }
    #expect(previous == [bytes("old a"), bytes("old b"), bytes("old c")])
  }

  @Test func anIdleWatchReceivesPeriodicProgressNotifications() throws {
    let (running, directory) = try start { $0.watch.progress_ms = 50 }
    defer { withExtendedLifetime(directory) { running.node.stop() } }
    let stream = running.sink.streams.open(isSlow: true)
    let key = bytes("k")
    let body = key.withUnsafeBytes { key in
      var view = WatchCreateView()
      view.key = key
      view.progressNotify = true
      return WatchRequestView.create(view).encoded()
    }
    try running.send(body, on: stream)
    let box = running.sink.streams
    #expect(box.wait { stream.waiting.count >= 3 })
    let heard = try box.locked { stream.waiting.map(\.message) }.map {
      try $0.withUnsafeBytes { try WatchResponse($0) }
    }
    #expect(heard[0].created)
    #expect(heard[1...].allSatisfy { $0.isProgress && $0.watchID == 0 && $0.header.revision == 1 })
    // A write to another key advances the reported revision.
    _ = try running.put(bytes("other"), [1])
    let count = box.locked { stream.waiting.count }
    #expect(box.wait { stream.waiting.count >= count + 2 })
    let last = try #require(box.locked { stream.waiting.last?.message })
    #expect(try last.withUnsafeBytes { try WatchResponse($0) }.header.revision == 2)
  }

  /// etcd sends a backlog of 1,000 revisions in one response. Beyond that, a client may resume from any header.
  @Test(arguments: [1_000, 1_500])
  func aResponseHasTheStoresRevisionOnlyIfItCompletesTheBacklog(count: Int) throws {
    let (running, directory) = try start()
    defer { withExtendedLifetime(directory) { running.node.stop() } }
    for _ in 0..<count { _ = try running.propose(put: bytes("k"), [1]) }
    let revision = try running.put(bytes("other"), [1]).header.revision
    let (box, stream) = (running.sink.streams, running.sink.streams.open(isSlow: true))
    try running.watch(SeenWatch(key: bytes("k"), start: 1), on: stream)
    func responses() -> [WatchResponse] {
      stream.waiting.dropFirst().compactMap { try? $0.message.withUnsafeBytes { try WatchResponse($0) } }
    }
    try #require(box.wait { responses().reduce(0) { $0 + $1.events.count } == count })
    let received = box.locked(responses)
    #expect(received.count == (count == 1_000 ? 1 : 2) && received.last?.header.revision == revision)
    #expect(received.dropLast().allSatisfy { $0.header.revision == $0.events.last?.kv.modRevision })
  }

  /// An oversized response is split within its revision only for watches that allow fragments.
  @Test func aFragmentedResponseCarriesTheSameEventsAsAWholeOne() throws {
    let (running, directory) = try start { $0.watch.fragmentBytes = 1000 }
    defer { withExtendedLifetime(directory) { running.node.stop() } }
    for i in 0..<50 { _ = try running.put([1, UInt8(i)], Bytes(repeating: 7, count: 100)) }
    let stream = running.sink.streams.open(isSlow: true)
    let whole = SeenWatch(key: [0], end: [0], prevKV: true)
    let pieces = SeenWatch(key: [0], end: [0], prevKV: true, fragment: true)
    for watch in [whole, pieces] { try running.watch(watch, on: stream) }
    let box = running.sink.streams
    #expect(box.wait { stream.waiting.count == 2 })
    #expect(try running.delete([0], [0]).deleted == 50)
    #expect(box.wait { stream.waiting.count > 4 })
    #expect(try running.put([1], [2]).header.revision == 53)
    #expect(box.wait { stream.waiting.count >= 12 })
    box.read(stream, messages: .max)
    #expect(box.wait { whole.events.count == 51 || stream.waiting.count > 0 })
    box.read(stream, messages: .max)
    #expect(whole.events.count == 51 && whole.events == pieces.events && pieces.wrong == nil)
  }

  /// A deletion exceeds the size of one read, and the client reads one message at a time. The stream stays within its
  /// budget, and receives the whole revision although it is compacted meanwhile. No response of another watch comes
  /// between the fragments.
  @Test func aSlowWatcherGetsALargeRevisionInConsecutiveFragmentsWithBoundedBuffering() throws {
    let (running, directory) = try start {
      $0.watch.ringBytes = 4 << 10
      $0.watch.revisionBytes = 4 << 10
      $0.watch.responseBytes = 2 << 10
      $0.watch.fragmentBytes = 1_000
      $0.watch.streamBytes = 4 << 10
      $0.watch.reducedStreamBytes = 4 << 10
    }
    defer { withExtendedLifetime(directory) { running.node.stop() } }
    let box = running.sink.streams
    let stream = box.open(isSlow: true)
    let pieces = SeenWatch(key: bytes("k"), end: bytes("l"), prevKV: true, fragment: true)
    let other = SeenWatch(key: bytes("other"))
    let late = SeenWatch(key: bytes("late"))
    for i in 100..<700 { _ = try running.put(bytes("k\(i)"), Bytes(repeating: UInt8(i & 255), count: 100)) }
    for watch in [pieces, other] { try running.watch(watch, on: stream) }
    #expect(box.wait { stream.waiting.count == 2 })
    box.read(stream, messages: 2)
    #expect(try running.delete(bytes("k"), bytes("l")).deleted == 600)
    #expect(box.wait { stream.waiting.count > 2 })
    _ = try running.put(bytes("other"), [1])
    try running.watch(late, on: stream)
    #expect(try running.compact(603).status == .ok)
    var isWhole = false
    for _ in 0..<5_000 where other.events.isEmpty || late.id == nil {
      let next = box.locked { stream.waiting.first?.message }
      if let next {
        let response = try next.withUnsafeBytes { try WatchResponse($0) }
        #expect(isWhole || response.watchID == pieces.id, "\(response) between two parts")
        isWhole = isWhole || !response.fragment
        box.read(stream, messages: 1)
      } else {
        usleep(1_000)
      }
    }
    #expect(pieces.events.count == 600 && pieces.wrong == nil && !pieces.isCancelled)
    let values = (100..<700).map { Bytes(repeating: UInt8($0 & 255), count: 100) }
    #expect(pieces.events.map { $0.prevKV?.value } == values)
    #expect(other.events.count == 1 && late.id != nil)
    #expect(stream.waitingMost < 16 << 10, "\(stream.waitingMost) bytes waited")
  }

  /// Without fragments a revision is one response. If it exceeds the size limit, the watch is cancelled with the
  /// reason.
  @Test func aRevisionTooLargeForOneResponseCancelsItsWatch() throws {
    let (running, directory) = try start {
      $0.watch.ringBytes = 4 << 10
      $0.watch.revisionBytes = 4 << 10
      $0.watch.wholeBytes = 40 << 10
    }
    defer { withExtendedLifetime(directory) { running.node.stop() } }
    let box = running.sink.streams
    let stream = box.open(isSlow: true)
    let previous = SeenWatch(key: bytes("k"), end: bytes("l"), prevKV: true)
    let keys = SeenWatch(key: bytes("k"), end: bytes("l"))
    for i in 100..<700 { _ = try running.put(bytes("k\(i)"), Bytes(repeating: 7, count: 100)) }
    for watch in [previous, keys] { try running.watch(watch, on: stream) }
    #expect(box.wait { stream.waiting.count == 2 })
    box.read(stream, messages: 2)
    #expect(try running.delete(bytes("k"), bytes("l")).deleted == 600)
    #expect(box.wait { stream.waiting.count == 2 })
    let messages = box.locked { stream.waiting.map(\.message) }
    let end = try messages.map { try $0.withUnsafeBytes { try WatchResponse($0) } }.first(where: \.canceled)
    #expect(end?.watchID == previous.id && end?.cancelReason.contains("with `fragment`, or without `prev_kv`") == true)
    box.read(stream, messages: 2)
    #expect(keys.events.count == 600 && keys.wrong == nil && previous.events.isEmpty)
    _ = try running.put(bytes("k"), [1])
    #expect(box.wait { stream.waiting.count == 1 })
    box.read(stream, messages: 1)
    #expect(keys.events.count == 601)
  }

  /// Events that exceed the ring's capacity are not kept in memory. Watchers read them from the store's log.
  @Test func eventsTooLargeForTheInMemoryBufferAreReadFromTheStore() throws {
    let (running, directory) = try start { $0.watch.ringBytes = 4 << 10 }
    defer { withExtendedLifetime(directory) { running.node.stop() } }
    let stream = running.sink.streams.open()
    let watch = SeenWatch(key: [0], end: [0], prevKV: true)
    try begin([watch], on: stream, running)
    for i in 0..<40 { _ = try running.put([UInt8(i % 3)], Bytes(repeating: UInt8(i), count: i % 4 == 0 ? 10_000 : 10)) }
    #expect(try running.waitForProgress(stream, to: 41))
    #expect(watch.wrong == nil && watch.events.map(\.kv.modRevision) == (2...41).map { $0 })
    #expect(watch.events.dropFirst(3).allSatisfy { $0.prevKV != nil })
    let figures = running.node.watch.figures
    #expect(figures.gaps.load(ordering: .relaxed) > 0 && figures.logReads.load(ordering: .relaxed) > 0)
  }

  /// A progress response is not sent before all events up to its revision.
  @Test func aProgressResponseWaitsForLaggingWatchers() throws {
    let (running, directory) = try start {
      $0.watch.streamBytes = 20 << 10
      $0.watch.responseBytes = 4 << 10
    }
    defer { withExtendedLifetime(directory) { running.node.stop() } }
    let stream = running.sink.streams.open(isSlow: true)
    let watch = SeenWatch(key: [0], end: [0])
    try running.watch(watch, on: stream)
    let box = running.sink.streams
    #expect(box.wait { stream.waiting.count == 1 })
    for i in 0..<60 { _ = try running.put([1], Bytes(repeating: UInt8(i), count: 2_000)) }
    let figures = running.node.watch.figures
    #expect(box.wait { figures.slowWatchers.load(ordering: .relaxed) == 1 })
    try running.send(WatchRequestView.progress.encoded(), on: stream)
    for _ in 0..<20_000 where box.locked({ stream.progress < 61 }) {
      box.read(stream, messages: 1)
      let isTold = box.locked { stream.progress > 0 }
      #expect(!isTold || watch.events.count == 60, "told of progress with \(watch.events.count) events")
      usleep(1_000)
    }
    #expect(stream.progress == 61 && watch.events.count == 60 && watch.wrong == nil)
  }

  /// A reactor can see a commit before the hub has its events.
  @Test func aProgressResponseIsSentOnlyAfterTheEventsOfItsRevision() throws {
    let (running, directory) = try start()
    defer { withExtendedLifetime(directory) { running.node.stop() } }
    let box = running.sink.streams
    let stream = box.open()
    let (watch, barrier) = (SeenWatch(key: [0], end: [0]), SeenWatch(key: [0], end: [0]))
    try running.watch(watch, on: stream)
    try #require(box.wait { watch.id != nil })
    running.node.watch.take(.progress, on: stream.responses, revision: 2, by: WatchCaller(nil))
    // The hub handles requests in order, so an early progress response would arrive no later than this one.
    try running.watch(barrier, on: stream)
    try #require(box.wait { barrier.id != nil })
    #expect(box.locked { stream.progress } == 0)

    _ = try running.put([1], [1])
    #expect(box.wait { stream.progress == 2 })
    #expect(box.locked { watch.events.count } == 1)
  }

  /// The first watcher arrives while a commit is in flight. It must receive that event, although no later write
  /// follows.
  @Test(.tags(.long)) func aWatchCreatedOnAServerWithNoWatchersReceivesTheEventOfAWriteAlreadyInFlight() throws {
    let (running, directory) = try start()
    defer { withExtendedLifetime(directory) { running.node.stop() } }
    let box = running.sink.streams
    let figures = running.node.watch.figures
    var random = SeededGenerator(seeds(1)[0])
    for i in 0..<1_500 {
      let next = Int64(running.revision) + 1
      let address = try running.propose(put: [1], [UInt8(truncatingIfNeeded: i)])
      usleep(UInt32.random(in: 0..<1_200, using: &random))
      let stream = box.open()
      let watch = SeenWatch(key: [1], start: next)
      try running.watch(watch, on: stream)
      try #require(box.wait { watch.events.count == 1 }, "try \(i): a change was not told")
      try #require(running.sink.wait(for: address)?.status == .ok)
      // The hub goes idle when its last watcher ends.
      running.node.server.endWatch(stream.responses)
      box.close(stream)
      try #require(box.wait { figures.streams.load(ordering: .relaxed) == 0 })
    }
  }
}
