// Reads all of the upstream's keys at one revision, a page at a time.
import NeedletailMVCC

struct BaseCopy {
  enum Step: Equatable {
    /// A copy that is older than its probe first reads the revision before its own. That shows whether a watch can start
    /// at the copy's revision, which is not so at an upstream replica's base copy.
    case checking(probed: UInt64)
    /// That revision is compacted. A watch from there is canceled with the oldest revision that has events.
    case locating(probed: UInt64)
    case paging
  }

  private(set) var revision: UInt64
  private(set) var step: Step
  private let pageBytes: Int
  /// If set, the pages are only compared with the store, which has the same revision. This watch follows if all match.
  private(set) var nextWatch: HistoryCheck?
  /// The step's request. That of a page stays until the page is stored.
  private(set) var call: UpstreamCall?
  private(set) var isStoring = false
  private(set) var isComplete = false
  private var nextKey: [UInt8] = [0]
  private var limit = 128
  private(set) var keys: UInt64 = 0
  private var reported_ns: UInt64

  /// The copy is up to `history` revisions older than `probed`.
  init(probed: UInt64, history: UInt64, pageBytes: Int, now_ns: UInt64) {
    revision = probed - min(history, probed - Store.firstRevision)
    step = revision < probed ? .checking(probed: probed) : .paging
    (self.pageBytes, reported_ns) = (pageBytes, now_ns)
  }

  init(comparing revision: UInt64, then nextWatch: HistoryCheck, pageBytes: Int, now_ns: UInt64) {
    self.init(probed: revision, history: 0, pageBytes: pageBytes, now_ns: now_ns)
    self.nextWatch = nextWatch
  }

  /// The call whose response is due.
  var awaited: UpstreamCall? { isStoring ? nil : call }

  mutating func request(on connection: UpstreamConnectionID, _ effects: inout ReplicaEffects) {
    guard call == nil else { return }
    let before = max(revision - 1, Store.firstRevision)
    call =
      switch step {
      case .checking: effects.send(.page, .range, UpstreamRequest.read(at: before), on: connection)
      case .locating: effects.locateCompaction(.watch, after: before, on: connection)
      case .paging:
        effects.send(
          .page, .range, UpstreamRequest.range(from: nextKey, limit: limit, revision: revision), on: connection)
      }
  }

  /// Call if the request was rejected as compacted. False if the copy cannot continue at a later revision.
  mutating func locateCompaction() -> Bool {
    guard case .checking(let probed) = step else { return false }
    (call, step) = (nil, .locating(probed: probed))
    return true
  }

  mutating func receive(_ body: [UInt8], now_ns: UInt64, _ effects: inout ReplicaEffects) throws {
    guard let call = awaited else { return }
    switch step {
    case .paging: return try receive(page: body, call, now_ns: now_ns, &effects)
    case .checking: break
    case .locating(let probed):
      let outcome = try WatchOutcome(body)
      guard outcome.isCanceled || outcome.hasEvents else { return }
      effects.append(.cancel(call))
      revision = outcome.compactRevision >= revision ? min(outcome.compactRevision, probed) : probed
    }
    (self.call, step) = (nil, .paging)
  }

  private mutating func receive(
    page body: [UInt8], _ call: UpstreamCall, now_ns: UInt64, _ effects: inout ReplicaEffects
  ) throws {
    let page = try PageSummary(body)
    guard !page.hasMore || (page.pairs > 0 && !page.lastKey.lexicographicallyPrecedes(nextKey)) else {
      throw Divergence("a page of the base copy makes no progress")
    }
    effects.append(
      nextWatch == nil
        ? .storePage(call, body, beginsCopyAt: keys == 0 ? revision : nil)
        : .comparePage(call, body, from: nextKey, isLast: !page.hasMore))
    if now_ns >= reported_ns + 5 * ReplicaTime.second {
      reported_ns = now_ns
      let message = nextWatch == nil ? "base copy in progress" : "comparison of keys in progress"
      effects.log(.info, message, ["copied-keys": keys, "remaining-keys": page.remaining])
    }
    (isStoring, isComplete, nextKey) = (true, !page.hasMore, page.lastKey + [0])
    keys += UInt64(page.pairs)
    limit = max(1, min(4 * limit, page.pairs * pageBytes / max(body.count, 1)))
  }

  mutating func pageStored() { (call, isStoring) = (nil, false) }

  mutating func repeatRequest() { call = nil }

  /// Repeats the page with fewer keys. False if it has only one.
  mutating func shrinkPage() -> Bool {
    guard limit > 1 else { return false }
    (call, limit) = (nil, max(1, limit / 16))
    return true
  }
}
