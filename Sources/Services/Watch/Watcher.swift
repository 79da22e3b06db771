// A watcher and the stream that it is on, as the hub keeps them. The hub's thread alone touches them.
import NeedletailMVCC
import NeedletailMember
import NeedletailMessages

/// Sendable as a name: the catch-up thread carries it, and gives it back untouched.
final class Watcher: WatchMember, @unchecked Sendable {
  enum State {
    /// In the hub's index: gets what happens from now on.
    case synced
    /// Waits for a reading of the past, or is being read for.
    case queued, reading
    /// Waits for its stream's client to take what it was sent.
    case parked
    case gone
  }

  unowned let stream: WatchStream
  let id: Int64
  let wantsFragments: Bool
  let wantsProgress: Bool
  var state = State.queued
  /// Lagging: everything up to this revision was sent. Synced: nothing up to this revision is wanted, which matters
  /// where it lies ahead of the hub.
  var position: UInt64
  /// Where it is in the revision behind `position`, while that is read in parts.
  var place: RevisionPlace?
  /// Whose it is.
  let asker: WatchAsker
  /// Whether it was sent anything since the last time that it could have been told of progress.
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

  fileprivate var order: (UInt32, UInt32, Int64) { (stream.answers.address.slot, stream.answers.address.stream, id) }

  /// Its stream may be sent nothing now, or nothing of this watcher.
  var mustWait: Bool { stream.isPaused || stream.fragmented.map { $0 != id } ?? false }

  /// Whether a reading that begins where `first` is serves this one too.
  func canJoin(_ first: Watcher) -> Bool {
    guard let theirs = first.place else { return place == nil && position >= first.position }
    guard let place else { return false }
    return place.snapshot === theirs.snapshot && place.sub == theirs.sub && wantsFragments == first.wantsFragments
  }

  /// Until the stream's client has taken what it was sent.
  func park() {
    state = .parked
    stream.parked[id] = self
  }
}

extension Sequence<Watcher> {
  /// Dictionaries are ordered differently in each process, and a simulation has to repeat from its seed.
  func inStableOrder() -> [Watcher] { map { ($0.order, $0) }.sorted { $0.0 < $1.0 }.map(\.1) }
}

/// How far a revision has been sent that is too large to be read at once.
struct RevisionPlace: Sendable {
  /// Pinned until the last part: a compaction in between takes nothing away.
  let snapshot: HeldSnapshot
  /// The next change's place in the revision.
  var sub: UInt32 = 0
}

/// Who wants to watch.
package struct WatchAsker: Sendable {
  /// Nil: nobody.
  var caller: Caller?
  /// Why he is not known.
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
  var asker: WatchAsker

  init(_ view: WatchCreateView, _ asker: WatchAsker) {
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

/// Sendable as something to let go of: another thread may hold it last.
final class WatchStream: @unchecked Sendable {
  let answers: ResponseStream
  let connection: CallName.Connection
  var watchers: [Int64: Watcher] = [:]
  /// The client wants nothing more. Its watchers, of whom there may be very many, are forgotten by and by.
  var isClosed = false
  /// Those of a closed stream that are still to be forgotten.
  lazy var leaving = watchers.values.makeIterator()
  var nextID: Int64 = 0
  /// Bytes posted, ever.
  var postedBytes = 0
  var isPaused = false
  /// Among those that wait for others' clients.
  var isCrowdedOut = false
  /// The watch of which a revision has been sent in part. Until the rest is sent nothing else may come: etcd's client puts
  /// together what comes in a row, and loses what comes between.
  var fragmented: Int64?
  /// What is to be said after that.
  var held: [WatchResponse] = []
  /// By their ids.
  var parked: [Int64: Watcher] = [:]
  /// Watchers that are not synced.
  var laggingCount = 0
  /// Synced watchers that begin at a revision to come.
  var aheadCount = 0
  /// Requests looked at that the frontend has not been told of.
  var requestsTaken: Int32 = 0
  /// A request for progress: to be answered once all is sent up to this revision.
  var progressWanted: UInt64?
  /// Watchers that want to hear of progress, and when it is time again.
  var notifiedCount = 0
  var notify_ns: UInt64 = 0

  init(_ answers: ResponseStream) {
    self.answers = answers
    connection = CallName(answers.address).connection
  }

  var outstandingBytes: Int { postedBytes - answers.takenBytes }
}
