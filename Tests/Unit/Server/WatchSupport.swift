// Clients of the watch hub without sockets. The test sets the pace of each stream, watches resume where they stopped,
// and their events are compared with the list of all changes.
import Foundation
import Glibc
import NeedletailMVCC
import NeedletailTransport
import NeedletailServices
import NeedletailSystem
import Testing

/// One watch as its client sees it, over any number of streams and servers.
///
/// Sendable: guarded by the box it is in, or used by one thread.
final class SeenWatch: @unchecked Sendable {
  let key: Bytes
  let end: Bytes
  let skipsPuts: Bool
  let skipsDeletes: Bool
  let prevKV: Bool
  let fragment: Bool
  /// The first revision not seen; 0 = not known yet.
  var next: Int64
  /// The first revision that the watch covers.
  var first: Int64
  var events: [WatchEvent] = []
  /// The revision ranges lost to compaction: [from, to).
  var lost: [Range<Int64>] = []
  var id: Int64?
  var isCancelled = false
  /// The first error that was detected.
  var wrong: String?
  private var pieces: [WatchEvent] = []

  init(
    key: Bytes, end: Bytes = [], start: Int64 = 0, prevKV: Bool = false, skipsPuts: Bool = false,
    skipsDeletes: Bool = false, fragment: Bool = false
  ) {
    self.key = key
    self.end = end
    self.prevKV = prevKV
    self.skipsPuts = skipsPuts
    self.skipsDeletes = skipsDeletes
    self.fragment = fragment
    next = start
    first = start
  }

  var request: Bytes {
    key.withUnsafeBytes { key in
      end.withUnsafeBytes { end in
        var view = WatchCreateView()
        view.key = key
        view.rangeEnd = end
        view.startRevision = next
        view.prevKV = prevKV
        view.skipsPuts = skipsPuts
        view.skipsDeletes = skipsDeletes
        view.fragment = fragment
        return WatchRequestView.create(view).encoded()
      }
    }
  }

  func wants(_ event: WatchEvent) -> Bool {
    if event.kind == .put ? skipsPuts : skipsDeletes { return false }
    if end.isEmpty { return event.kv.key == key }
    if event.kv.key.lexicographicallyPrecedes(key) { return false }
    return end == [0] || event.kv.key.lexicographicallyPrecedes(end)
  }

  func created(_ response: WatchResponse) {
    id = response.watchID
    pieces = []
    guard next == 0 else { return }
    next = response.header.revision + 1
    first = next
  }

  /// Events must follow those already seen. A response's revision must not precede its last event.
  func take(_ response: WatchResponse) {
    if response.compactRevision != 0 {
      if response.compactRevision <= next { note("compacted at \(response.compactRevision), was at \(next)") }
      lost.append(next..<max(next, response.compactRevision))
      next = max(next, response.compactRevision)
      id = nil
      return
    }
    // The response to a cancellation has the store's revision, not the watch's position.
    if response.canceled { return }
    for event in response.events where event.kv.modRevision < next { note("\(event.kv.modRevision) came again") }
    pieces += response.events
    if response.fragment { return }
    var last: Int64 = 0
    for event in pieces {
      if event.kv.modRevision < last { note("\(event.kv.modRevision) after \(last)") }
      last = event.kv.modRevision
    }
    if response.header.revision < last { note("a header of \(response.header.revision) with events to \(last)") }
    events += pieces
    pieces = []
    next = max(next, response.header.revision + 1)
  }

  private func note(_ text: String) { if wrong == nil { wrong = text } }

  /// Compares the events up to `revision` with `story`, the list of all changes, and returns the first mismatch.
  /// Previous key-value pairs may be missing at the revisions in `compacted`.
  func mistake(_ story: [WatchEvent], through revision: Int64, compacted: Set<Int64>) -> String? {
    if let wrong { return wrong }
    let wanted = story.filter { event in
      let at = event.kv.modRevision
      return at >= first && at <= revision && wants(event) && !lost.contains { $0.contains(at) }
    }
    let seen = events.filter { $0.kv.modRevision <= revision }
    if seen.count != wanted.count {
      let at = zip(seen, wanted).first { $0.kv.modRevision != $1.kv.modRevision || $0.kv.key != $1.kv.key }
      let place = at.map { "\($0.kv.modRevision) for \($1.kv.modRevision)" } ?? "at the end"
      return "\(seen.count) events of \(wanted.count), from \(first) to \(revision), lost \(lost): \(place)"
    }
    for (event, want) in zip(seen, wanted) {
      var want = want
      if !prevKV || (event.prevKV == nil && compacted.contains(event.kv.modRevision)) { want.prevKV = nil }
      if event != want { return "\(event) instead of \(want)" }
    }
    return nil
  }
}

/// A stream and its client.
final class SeenStream: @unchecked Sendable {
  let responses: ResponseStream
  /// A slow stream is read only when the test calls `read`.
  let isSlow: Bool
  var watches: [Int64: SeenWatch] = [:]
  var creating: [SeenWatch] = []
  var waiting: [(message: Bytes, size: Int)] = []
  var progress: Int64 = 0
  var requestsConsumed = 0
  var isClosed = false
  /// The peak number of unread bytes.
  var waitingMost = 0

  init(_ responses: ResponseStream, isSlow: Bool) {
    self.responses = responses
    self.isSlow = isSlow
  }
}

/// All streams of a test. It acts as the reactor: it receives deliveries, and reports when clients have read bytes.
final class WatchBox: @unchecked Sendable {
  private let monitor = Monitor()
  private var streams: [UInt32: SeenStream] = [:]
  private var lastStream: UInt32 = 0
  var onDrained: (@Sendable (ResponseStream) -> Void)?
  var onItem: (@Sendable (StreamDelivery.Item) -> Void)?

  func open(isSlow: Bool = false) -> SeenStream {
    monitor.locked {
      lastStream += 1
      let responses = ResponseStream(
        ReplyAddress(reactor: 0, method: 6, slot: 0, generation: 0, stream: lastStream, startedAt_ns: 0))
      let stream = SeenStream(responses, isSlow: isSlow)
      streams[lastStream] = stream
      return stream
    }
  }

  func close(_ stream: SeenStream) {
    monitor.locked {
      stream.isClosed = true
      streams[stream.responses.address.stream] = nil
    }
  }

  func deliver(_ delivery: StreamDelivery) {
    var drained: [ResponseStream] = []
    monitor.locked {
      for item in delivery.items {
        onItem?(item)
        guard let stream = streams[item.stream.address.stream], stream.responses === item.stream else { continue }
        stream.requestsConsumed += Int(item.requestsConsumed)
        guard item.hasMessage else { continue }
        var out = OutBuffer()
        delivery.append(item, to: &out)
        stream.waiting.append((Bytes(out.bytes), item.byteCount))
        out.free()
        stream.waitingMost = max(stream.waitingMost, stream.waiting.reduce(0) { $0 + $1.size })
        if !stream.isSlow, consume(stream, messages: .max) { drained.append(stream.responses) }
      }
      monitor.signal()
    }
    for responses in drained { onDrained?(responses) }
  }

  /// Reads up to `messages` messages as the client.
  func read(_ stream: SeenStream, messages: Int) {
    let isAwaited = monitor.locked {
      defer { monitor.signal() }
      return consume(stream, messages: messages)
    }
    if isAwaited { onDrained?(stream.responses) }
  }

  /// Reads all messages. The caller holds the lock.
  func readLocked(_ stream: SeenStream) {
    if consume(stream, messages: .max) { onDrained?(stream.responses) }
  }

  private func consume(_ stream: SeenStream, messages: Int) -> Bool {
    var bytes = 0
    for (message, size) in stream.waiting.prefix(messages) {
      bytes += size
      guard !stream.isClosed, let response = try? message.withUnsafeBytes({ try WatchResponse($0) }) else { continue }
      take(response, on: stream)
    }
    stream.waiting.removeFirst(min(messages, stream.waiting.count))
    return bytes > 0 && stream.responses.take(bytes)
  }

  private func take(_ response: WatchResponse, on stream: SeenStream) {
    if response.created {
      let watch = stream.creating.removeFirst()
      if response.canceled {
        watch.isCancelled = true
        watch.wrong = watch.wrong ?? response.cancelReason
        return
      }
      watch.created(response)
      stream.watches[response.watchID] = watch
    } else if response.watchID == -1 {
      stream.progress = max(stream.progress, response.header.revision)
    } else if let watch = stream.watches[response.watchID] {
      watch.take(response)
      if response.canceled {
        watch.isCancelled = true
        stream.watches[response.watchID] = nil
      }
    }
  }

  func locked<R>(_ body: () -> R) -> R { monitor.locked(body) }

  /// Whether the condition becomes true. Only a hang reaches the deadline, even under a sanitizer on a busy CPU.
  func wait(_ condition: () -> Bool) -> Bool {
    let deadline = Date().addingTimeInterval(120)
    return monitor.locked {
      while !condition() {
        guard Date() < deadline else { return false }
        monitor.wait(atMost_ms: 20)
      }
      return true
    }
  }
}

extension RunningNode {
  /// Connects the box's clients with this node.
  func openStreams() {
    let server = node.server
    sink.streams.onDrained = { server.watchDrained($0) }
    sink.streams.onItem = { server.delivered($0) }
  }

  var revision: UInt64 { (try? word { $0.word(StoreWord.revision) }) ?? 0 }

  func send(_ body: Bytes, on stream: SeenStream) throws {
    let revision = revision
    try RunningNode.call(body) { (body) throws(StatusError) in
      try node.server.watch(body, on: stream.responses, revision: revision, by: WatchCaller(nil))
    }
  }

  func watch(_ watch: SeenWatch, on stream: SeenStream) throws {
    sink.streams.locked {
      watch.isCancelled = false
      watch.id = nil
      stream.creating.append(watch)
    }
    try send(watch.request, on: stream)
  }

  /// Requests progress, and waits until the stream's client has a progress response for `revision`.
  func waitForProgress(_ stream: SeenStream, to revision: Int64) throws -> Bool {
    try send(WatchRequestView.progress.encoded(), on: stream)
    return sink.streams.wait { stream.progress >= revision }
  }
}
