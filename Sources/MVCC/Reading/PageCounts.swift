// Caches the counts of paginated ranges at past revisions. Every page reports how many keys remain, and counting them
// at a past revision reads all changes since. Each page therefore caches the next page's count: its own count minus the
// keys that it returned.
//
// A count is stored under a keyed 128-bit digest of the revision, the range's end and the first key of the page. The first key, unlike
// the start of the request, does not depend on how a client continues. The keys at a committed revision never change, so entries
// do not expire. A reader checks permissions and the compacted revision before it gets here.
//
// Threads share the table without a lock. A slot holds the count and both halves of the digest, each XORed with the count. A slot
// that two threads wrote at once matches no digest, which is a miss.
import Synchronization

/// Sendable: the words are atomic.
package final class PageCounts: @unchecked Sendable {
  struct Digest {
    fileprivate let first: UInt64
    fileprivate let second: UInt64
  }

  /// A page evicts another list's count with a probability of 1 in this many.
  private static var slotCount: Int { 4096 }
  private let words = UnsafeMutablePointer<Atomic<UInt64>>.allocate(capacity: 3 * PageCounts.slotCount)
  /// Clients must not be able to construct two keys with one digest, even where Swift's hashing is made deterministic.
  private let secret = (UInt64.random(in: 0...UInt64.max), UInt64.random(in: 0...UInt64.max))
  /// The applied index of the last snapshot that was installed.
  private let installed = Atomic<UInt64>(0)

  init() { for i in 0..<3 * Self.slotCount { (words + i).initialize(to: Atomic(0)) } }

  deinit { words.deallocate() }

  /// Invalidates all counts. Call it before the installed snapshot is published, because a member that had diverged
  /// gets a different history.
  package func willInstall(appliedIndex: UInt64) { installed.store(appliedIndex, ordering: .releasing) }

  /// Nil for a reader that still has the store from before an installation.
  func digest(_ reader: RangeReader, from key: UnsafeRawBufferPointer) -> Digest? {
    let installed = installed.load(ordering: .acquiring)
    guard reader.state.appliedIndex >= installed else { return nil }
    func half(_ secret: UInt64) -> UInt64 {
      var hasher = Hasher()
      hasher.combine(secret)
      hasher.combine(installed)
      hasher.combine(reader.revision)
      hasher.combine(key.count)
      hasher.combine(bytes: key)
      hasher.combine(bytes: reader.range.upper)
      return UInt64(truncatingIfNeeded: hasher.finalize())
    }
    return Digest(first: half(secret.0), second: half(secret.1))
  }

  private func slot(_ digest: Digest) -> UnsafeMutablePointer<Atomic<UInt64>> {
    words + 3 * Int(digest.first % UInt64(Self.slotCount))
  }

  func count(_ digest: Digest) -> UInt64? {
    let slot = slot(digest)
    let count = slot[0].load(ordering: .relaxed)
    let isMatch =
      slot[1].load(ordering: .relaxed) ^ count == digest.first
      && slot[2].load(ordering: .relaxed) ^ count == digest.second
    return isMatch ? count : nil
  }

  func store(_ count: UInt64, _ digest: Digest) {
    let slot = slot(digest)
    slot[0].store(count, ordering: .relaxed)
    slot[1].store(digest.first ^ count, ordering: .relaxed)
    slot[2].store(digest.second ^ count, ordering: .relaxed)
  }
}

/// One page's use of `PageCounts`. It does nothing for a query whose next page cannot be counted by a subtraction.
struct PageCount {
  private let isPaged: Bool
  private var own: PageCounts.Digest?
  private var next: PageCounts.Digest?

  init(_ reader: RangeReader, _ query: RangeQuery) {
    isPaged =
      !reader.isLatest && !reader.state.isBatch && query.limit > 0 && query.order != .descend && query.target == .key
      && !query.hasFilters && reader.range.kind != .single
  }

  mutating func begin(at key: UnsafeRawBufferPointer, _ reader: RangeReader) {
    if isPaged { own = reader.store.pageCounts.digest(reader, from: key) }
  }

  /// `key` is the first key beyond the limit.
  mutating func end(before key: UnsafeRawBufferPointer, _ reader: RangeReader) {
    if isPaged { next = reader.store.pageCounts.digest(reader, from: key) }
  }

  /// The number of keys from the page's first key to the end of the range. Calls `recount` on a cache miss.
  func total(_ reader: RangeReader, emitted: UInt64, recount: () throws(MVCCError) -> UInt64) throws(MVCCError)
    -> UInt64
  {
    guard let own, let next else { return try recount() }
    let counts = reader.store.pageCounts
    let known = counts.count(own)
    let total = if let known { known } else { try recount() }
    guard total > emitted else { throw .corrupt("a range has more keys than its count of \(total)") }
    if known == nil { counts.store(total, own) }
    counts.store(total - emitted, next)
    return total
  }
}
