// Reads all of the upstream's keys at one revision, a page at a time.
import NeedletailMVCC

struct BaseCopy {
  private(set) var revision: UInt64
  /// The probe's revision, if the copy is older and may still move forward to the upstream's compacted revision.
  private var latest: UInt64?
  /// The upstream has compacted `revision`. A watch from there is canceled with the compacted revision.
  private(set) var isLocating = false
  private let pageBytes: Int
  /// The request of the page that is being read or stored, or that watch.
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
    (latest, self.pageBytes, reported_ns) = (revision < probed ? probed : nil, pageBytes, now_ns)
  }

  /// The call whose response is due.
  var awaited: UpstreamCall? { isStoring ? nil : call }

  mutating func request(on connection: UpstreamConnectionID, _ effects: inout ReplicaEffects) {
    guard call == nil else { return }
    call =
      isLocating
      ? effects.send(.watch, .watch, UpstreamRequest.watch(from: revision, allKeys: false), on: connection)
      : effects.send(
        .page, .range, UpstreamRequest.range(from: nextKey, limit: limit, revision: revision), on: connection)
  }

  /// Call if a page was rejected as compacted. False if the copy cannot continue at a later revision.
  mutating func locateCompaction() -> Bool {
    guard latest != nil, keys == 0 else { return false }
    (call, isLocating) = (nil, true)
    return true
  }

  private mutating func receive(located body: [UInt8], _ call: UpstreamCall, _ effects: inout ReplicaEffects) throws {
    let outcome = try WatchOutcome(body)
    guard outcome.isCanceled || outcome.hasEvents, let latest = latest.take() else { return }
    effects.append(.cancel(call))
    revision = outcome.compactRevision > revision ? min(outcome.compactRevision, latest) : latest
    (self.call, isLocating) = (nil, false)
  }

  mutating func receive(_ body: [UInt8], now_ns: UInt64, _ effects: inout ReplicaEffects) throws {
    guard let call = awaited else { return }
    if isLocating { return try receive(located: body, call, &effects) }
    let page = try PageSummary(body)
    guard !page.hasMore || (page.pairs > 0 && !page.lastKey.lexicographicallyPrecedes(nextKey)) else {
      throw Divergence("a page of the base copy makes no progress")
    }
    effects.append(.storePage(call, body, beginsCopyAt: keys == 0 ? revision : nil))
    if now_ns >= reported_ns + 5 * ReplicaTime.second {
      reported_ns = now_ns
      effects.log(.info, "base copy in progress", ["copied-keys": "\(keys)", "remaining-keys": "\(page.remaining)"])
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
