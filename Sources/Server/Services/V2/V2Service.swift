// The v2 API's thread, which serves watches and expires keys. It exists only if the API is enabled.
//
// A watch starts at the index of a view that this thread pins. The apply thread posts a commit's events after
// publication. Events of later commits therefore arrive after the watch request, and events that the view already
// contains are skipped by their index.
import Logging
import NeedletailBackend
import NeedletailMVCC
import NeedletailMember
import NeedletailMessages
import NeedletailSystem
import Synchronization

/// The parameters of a v2 watch.
package struct V2Watch: Sendable {
  package var path: V2Path
  package var isRecursive = false
  /// Report all changes instead of only the next one.
  package var isStream = false
  /// The first index to report. 0 means the next change.
  package var index: UInt64 = 0

  package init(_ path: V2Path) { self.path = path }
}

/// Sendable: the worker and the metrics are thread-safe. The rest belongs to the thread.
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

  /// The interval between checks for expired keys, as in etcd.
  private static let tick_ns: UInt64 = 500_000_000
  /// A stream is ended when its client has more unread bytes than this.
  private static let unreadBytesMax = 1 << 20

  private let store: Store
  private let consensus: MemberInbox
  private let status: NodeStatus
  private let sink: any ReplySink
  private let latch: Latch
  private let logger: Logger
  let worker = Worker<Message>("v2")
  package let figures = V2Metrics()
  private var watchers: [ObjectIdentifier: Watcher] = [:]
  /// The same watchers, by watched path.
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

  /// Responses arrive on the stream. The first carries the store's current index, or an error.
  package func watch(_ watch: V2Watch, on stream: ResponseStream) { worker.post(.watch(watch, stream)) }

  package func end(_ stream: ResponseStream) { worker.post(.end(stream)) }

  /// Posts the events of a published commit.
  package func applied(_ events: [V2Event]) { worker.post(.applied(events)) }

  /// Reports that the store was replaced without events. All watches end, so that their clients watch again.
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
      for watcher in watchers.values {
        send(watcher, V2ResponseHeader(status: 200, isLast: true, index: watcher.since), [])
      }
      (watchers, byPath) = ([:], [:])
    }
  }

  /// Applying a command never reads a clock. The leader expires keys by proposing a command that carries its time.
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
    let rejection: StatusError? = V2Command(.sync, now_ns: now).encoded().withUnsafeBytes { body in
      do throws(StatusError) {
        try consensus.proposeOwn(.v2, body)
        return nil
      } catch {
        return error
      }
    }
    // The next tick retries.
    if let rejection { logger.debug("failed to delete expired v2 keys; retrying", metadata: ["why": "\(rejection)"]) }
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
      send(watcher, V2ResponseHeader(status: 200, isLast: false, index: index), [])
      for event in past { send(watcher, event) }
      watcher.since = max(watcher.since, index + 1)
    } catch let failure as V2Failure {
      reject(stream, failure)
    } catch {
      reject(stream, V2Failure(.raft, "\(error)"))
    }
  }

  private func reject(_ stream: ResponseStream, _ failure: V2Failure) {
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
    let isBehind = watcher.sentBytes - watcher.stream.consumedBytes > V2Service.unreadBytesMax
    if isBehind { forget(watcher.stream) }
    let response = V2ResponseHeader(status: 200, isLast: isBehind || !watcher.watch.isStream, index: event.index)
    send(watcher, response, isBehind ? [] : event.text + [UInt8(ascii: "\n")])
  }

  private func send(_ watcher: Watcher, _ response: V2ResponseHeader, _ text: [UInt8]) {
    watcher.sentBytes += delivery(for: watcher.stream).add(watcher.stream) { out in
      response.append(to: &out)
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
