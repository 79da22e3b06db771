// The hub's state for watchers and their streams. Only the hub's thread changes it.
import NeedletailMVCC
import NeedletailMember
import NeedletailMessages

/// Sendable: the catch-up thread carries a reference and returns it without changing the watcher.
final class Watcher: WatchMember, @unchecked Sendable {
  enum State {
    /// In the hub's index, and receives new events directly.
    case synced
    /// Waiting for a catch-up read, or part of the one in flight.
    case queued, reading
    /// Waiting until its stream can send again: see `mustWait`.
    case parked
    case gone
  }

  unowned let stream: WatchStream
  let id: Int64
  let wantsFragments: Bool
  let wantsProgress: Bool
  var state = State.queued
  /// If lagging, everything up to this revision was sent. If synced, events up to this revision are skipped, which
  /// matters when it is ahead of the hub.
  var position: UInt64
  /// The offset in the revision after `position`, while that revision is read in parts.
  var place: RevisionCursor?
  let asker: WatchCaller
  /// Whether events were sent in the current interval of progress notifications.
  var wasSentEvents = false

  init(_ stream: WatchStream, id: Int64, _ request: WatchCreate, position: UInt64) {
    self.stream = stream
    self.id = id
    wantsFragments = request.fragment
    wantsProgress = request.progressNotify
    self.position = position
    asker = request.asker
    super.init(request.interest)
  }

  fileprivate var order: (UInt32, UInt32, Int64) {
    (stream.responses.address.slot, stream.responses.address.stream, id)
  }

  /// Whether the stream is paused, or is in the middle of another watcher's fragmented revision.
  var mustWait: Bool { stream.isPaused || stream.fragmented.map { $0 != id } ?? false }

  /// Whether a read that starts at `first`'s position also serves this watcher.
  func canJoin(_ first: Watcher) -> Bool {
    guard let theirs = first.place else { return place == nil && position >= first.position }
    guard let place else { return false }
    return place.snapshot === theirs.snapshot && place.sub == theirs.sub && wantsFragments == first.wantsFragments
  }

  /// Suspends the watcher until its stream can send again.
  func park() {
    state = .parked
    stream.parked[id] = self
  }
}

extension Sequence<Watcher> {
  /// Sorts by connection slot, stream and watch ID. Dictionary order differs between processes, and a simulation must
  /// be repeatable from its seed.
  func inStableOrder() -> [Watcher] { map { ($0.order, $0) }.sorted { $0.0 < $1.0 }.map(\.1) }
}

/// The progress through a revision that is too large to read at once.
struct RevisionCursor: Sendable {
  /// Pinned until the last part is read, so that a concurrent compaction removes nothing.
  let snapshot: PinnedSnapshot
  /// The sub-revision of the next change.
  var sub: UInt32 = 0
}

/// The identity of the client that requests a watch.
package struct WatchCaller: Sendable {
  /// Nil for an anonymous client.
  var caller: Caller?
  /// The reason why authentication failed.
  var failure: StatusError?

  package init(_ caller: Caller?, failure: StatusError? = nil) {
    self.caller = caller
    self.failure = failure
  }
}

/// A WatchCreateRequest that owns its bytes.
struct WatchCreate: Sendable {
  var interest: WatchInterest
  var startRevision: Int64
  var watchID: Int64
  var progressNotify: Bool
  var fragment: Bool
  var asker: WatchCaller

  init(_ view: WatchCreateView, _ asker: WatchCaller) {
    self.asker = asker
    interest = WatchInterest(
      keys: WatchedKeys(key: view.key, rangeEnd: view.rangeEnd), skipsPuts: view.skipsPuts,
      skipsDeletes: view.skipsDeletes, withPrevious: view.prevKV)
    startRevision = view.startRevision
    watchID = view.watchID
    progressNotify = view.progressNotify
    fragment = view.fragment
  }
}

/// Sendable only so that another thread can release the last reference.
final class WatchStream: @unchecked Sendable {
  let responses: ResponseStream
  let connection: CallID.Connection
  var watchers: [Int64: Watcher] = [:]
  /// A closed stream stays allocated while its watchers are removed. They may be very many, so removal is incremental.
  var isClosed = false
  /// The watchers of a closed stream that remain to be removed.
  lazy var leaving = watchers.values.makeIterator()
  var nextID: Int64 = 0
  /// The total since the stream opened.
  var postedBytes = 0
  var isPaused = false
  /// When its client is reported for not reading, if the stream is still paused then.
  var reportAt_ns = UInt64.max
  /// Whether the stream waits for the shared budget.
  var waitsForSharedBudget = false
  /// The watch whose revision has been partly sent. Nothing else may be sent until it is complete: etcd's client merges
  /// consecutive fragments and loses any response between them.
  var fragmented: Int64?
  /// The responses to send after the fragmented revision.
  var held: [WatchResponse] = []
  /// By watch ID.
  var parked: [Int64: Watcher] = [:]
  /// Watchers that are not synced.
  var laggingCount = 0
  /// Synced watchers that start at a future revision.
  var futureCount = 0
  /// Consumed requests that have not been reported to the frontend.
  var requestsConsumed: Int32 = 0
  /// A pending progress request. The hub responds once everything up to this revision is sent.
  var progressWanted: UInt64?
  /// The number of watchers with progress notifications, and the time of the next notification.
  var notifiedCount = 0
  var notify_ns: UInt64 = 0

  init(_ responses: ResponseStream) {
    self.responses = responses
    connection = CallID(responses.address).connection
  }

  var id: ObjectIdentifier { ObjectIdentifier(responses) }
  var outstandingBytes: Int { postedBytes - responses.consumedBytes }
}
