// The v2 API's thread: who waits for changes, and keys whose time is over. It is there only where the API is served.
//
// A watch begins at the index of a view that is pinned here. The apply thread posts a commit's events after it is
// published: those of later commits come behind the watch's request, and those that the view has are known by their index.
import Logging
import NeedletailBackend
import NeedletailBytes
import NeedletailMVCC
import NeedletailMember
import NeedletailMessages
import NeedletailThreads
import Synchronization

/// Who wants to hear of what.
package struct V2Watch: Sendable {
  package var path: V2Path
  package var isRecursive = false
  /// Not the next change only, but all that come.
  package var isStream = false
  /// From this change on; 0 = the next one.
  package var index: UInt64 = 0

  package init(_ path: V2Path) { self.path = path }
}

/// Sendable: the worker and the figures are made for it; the rest belongs to the thread.
package final class V2Service: WorkerService, @unchecked Sendable {
  enum Message: Sendable {
    case watch(V2Watch, ResponseStream)
    case end(ResponseStream)
    case applied([V2Event])
    case skipped
  }

  private final class Watcher {
    let watch: V2Watch
    let stream: ResponseStream
    var since: UInt64
    var sentBytes = 0

    init(_ watch: V2Watch, _ stream: ResponseStream, since: UInt64) {
      self.watch = watch
      self.stream = stream
      self.since = since
    }
  }

  /// How often expired keys are looked for: etcd's pace.
  private static let tick_ns: UInt64 = 500_000_000
  /// A client that takes no more of its stream has it ended when so much waits.
  private static let untakenMax = 1 << 20

  private let store: Store
  private let consensus: MemberInbox
  private let status: NodeStatus
  private let sink: any ReplySink
  private let latch: Latch
  private let logger: Logger
  let worker = Worker<Message>("v2")
  package let figures = V2Figures()
  private var watchers: [ObjectIdentifier: Watcher] = [:]
  /// The same, by what they watch.
  private var byPath: [V2Path: [ObjectIdentifier: Watcher]] = [:]
  private var outbox: [UInt16: StreamDelivery] = [:]

  package init(
    _ store: Store, consensus: MemberInbox, status: NodeStatus, sink: any ReplySink, latch: Latch, logger: Logger
  ) {
    self.status = status
    self.store = store
    self.consensus = consensus
    self.sink = sink
    self.latch = latch
    self.logger = logger
  }

  // MARK: Any thread; never blocks

  /// Answers come on the stream: the first tells the index that the watch begins at, or why there is none.
  package func watch(_ watch: V2Watch, on stream: ResponseStream) { worker.post(.watch(watch, stream)) }

  package func end(_ stream: ResponseStream) { worker.post(.end(stream)) }

  /// Changes that readers can see.
  package func applied(_ events: [V2Event]) { worker.post(.applied(events)) }

  /// The store was replaced, and nobody was told what changed: all watches end, and their clients ask again.
  package func skipped() { worker.post(.skipped) }

  // MARK: The thread

  func run() {
    guard let reader = try? store.database.makeReader() else { return latch.fail("v2: no reader slot is free") }
    defer { reader.free() }
    var tick_ns = monotonicNanoseconds()
    while let messages = worker.next(until_ns: tick_ns) {
      for message in messages { handle(message, reader) }
      for (reactor, delivery) in outbox { sink.deliver(delivery, to: reactor) }
      outbox.removeAll(keepingCapacity: true)
      figures.watchers.store(UInt64(watchers.count), ordering: .relaxed)
      let now = monotonicNanoseconds()
      if now >= tick_ns {
        expire(reader)
        tick_ns = now + V2Service.tick_ns
      }
    }
  }

  private func handle(_ message: Message, _ reader: ReaderHandle) {
    switch message {
    case .watch(let watch, let stream): begin(watch, stream, reader)
    case .end(let stream): forget(stream)
    case .applied(let events): for event in events { tell(event) }
    case .skipped:
      for watcher in watchers.values { send(watcher, V2Answer(status: 200, isLast: true, index: watcher.since), []) }
      (watchers, byPath) = ([:], [:])
    }
  }

  /// Members never look at a clock: what is over by the leader's goes by a command that names the time.
  private func expire(_ reader: ReaderHandle) {
    guard status.leads(store.identity) else { return }
    let view = reader.pin()
    defer { reader.unpin() }
    let now = V2Clock.now_ns()
    do throws(MVCCError) {
      guard let next = try store.nextV2Expiry(view), next <= now else { return }
    } catch {
      return logger.error("failed to expire v2 keys", metadata: ["why": "\(error)"])
    }
    let refusal: StatusError? = V2Command(.sync, now_ns: now).encoded().withUnsafeBytes { body in
      do throws(StatusError) {
        try consensus.proposeOwn(.v2, body)
        return nil
      } catch {
        return error
      }
    }
    // The next turn tries again.
    if let refusal { logger.debug("failed to delete expired v2 keys; retrying", metadata: ["why": "\(refusal)"]) }
  }

  // MARK: Watches

  private func begin(_ watch: V2Watch, _ stream: ResponseStream, _ reader: ReaderHandle) {
    let view = reader.pin()
    defer { reader.unpin() }
    do {
      let index = try store.v2Index(view)
      let watcher = Watcher(watch, stream, since: watch.index == 0 ? index + 1 : watch.index)
      var past: [V2Event] = []
      try store.forEachV2Event(view, from: watcher.since) { event in
        if event.concerns(watch.path, isRecursive: watch.isRecursive) { past.append(event) }
        return past.isEmpty || watch.isStream
      }
      if past.isEmpty || watch.isStream { add(watcher) }
      send(watcher, V2Answer(status: 200, isLast: false, index: index), [])
      for event in past { send(watcher, event) }
      watcher.since = max(watcher.since, index + 1)
    } catch let failure as V2Failure {
      refuse(stream, failure)
    } catch {
      refuse(stream, V2Failure(.raft, "\(error)"))
    }
  }

  private func refuse(_ stream: ResponseStream, _ failure: V2Failure) {
    _ = delivery(for: stream).add(stream) { failure.append(to: &$0) }
  }

  private func add(_ watcher: Watcher) {
    let name = ObjectIdentifier(watcher.stream)
    watchers[name] = watcher
    byPath[watcher.watch.path, default: [:]][name] = watcher
  }

  private func forget(_ stream: ResponseStream) {
    let name = ObjectIdentifier(stream)
    guard let watcher = watchers.removeValue(forKey: name) else { return }
    let path = watcher.watch.path
    byPath[path]?[name] = nil
    if byPath[path]?.isEmpty == true { byPath[path] = nil }
  }

  private func tell(_ event: V2Event) {
    if event.isExpiry { figures.expired.wrappingAdd(1, ordering: .relaxed) }
    guard !watchers.isEmpty, !event.isRefresh else { return }
    var groups = event.path.beginnings.compactMap { byPath[$0] }
    if event.isRemovedDirectory { groups += byPath.filter { $0.key.isBelow(event.path) }.map(\.value) }
    for watcher in groups.flatMap(\.values) {
      let watch = watcher.watch
      guard event.index >= watcher.since, event.concerns(watch.path, isRecursive: watch.isRecursive) else { continue }
      send(watcher, event)
      if !watch.isStream { forget(watcher.stream) }
    }
  }

  private func send(_ watcher: Watcher, _ event: V2Event) {
    let isBehind = watcher.sentBytes - watcher.stream.takenBytes > V2Service.untakenMax
    if isBehind { forget(watcher.stream) }
    let answer = V2Answer(status: 200, isLast: isBehind || !watcher.watch.isStream, index: event.index)
    send(watcher, answer, isBehind ? [] : event.text + [UInt8(ascii: "\n")])
  }

  private func send(_ watcher: Watcher, _ answer: V2Answer, _ text: [UInt8]) {
    watcher.sentBytes += delivery(for: watcher.stream).add(watcher.stream) { out in
      answer.append(to: &out)
      text.withUnsafeBytes { out.append($0) }
    }
  }

  private func delivery(for stream: ResponseStream) -> StreamDelivery {
    let reactor = stream.address.reactor
    if let delivery = outbox[reactor] { return delivery }
    let delivery = StreamDelivery()
    outbox[reactor] = delivery
    return delivery
  }
}
