// Reads all of the upstream's keys at one revision, a page at a time.
import NeedletailMVCC

struct BaseCopy {
  let revision: UInt64
  private let pageBytes: Int
  /// The request of the page that is being read or stored.
  private(set) var call: UpstreamCall?
  private(set) var isStoring = false
  private(set) var isComplete = false
  private var nextKey: [UInt8] = [0]
  private var limit = 128
  private(set) var keys: UInt64 = 0
  private var reported_ns: UInt64

  init(revision: UInt64, pageBytes: Int, now_ns: UInt64) {
    (self.revision, self.pageBytes, reported_ns) = (revision, pageBytes, now_ns)
  }

  mutating func requestPage(_ effects: inout ReplicaEffects) {
    guard call == nil else { return }
    call = effects.send(.page, .range, UpstreamRequest.range(from: nextKey, limit: limit, revision: revision))
  }

  mutating func receive(_ body: [UInt8], now_ns: UInt64, _ effects: inout ReplicaEffects) throws {
    guard let call, !isStoring else { return }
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

  mutating func repeatPage() { call = nil }

  /// Repeats the page with fewer keys. False if it has only one.
  mutating func shrinkPage() -> Bool {
    guard limit > 1 else { return false }
    (call, limit) = (nil, max(1, limit / 16))
    return true
  }
}
