// The last few changes of the applied term, for the responses that cannot take it from a view: those of watches, and
// all of a replica.
import Synchronization

/// One thread records, and any thread reads without a lock. A reader whose data is older than the latest change still
/// finds the term of that data.
struct AppliedTerms: ~Copyable, Sendable {
  private static var capacity: Int { 8 }

  /// A ring. Readers skip its oldest slot, which the next change overwrites.
  private let revisions = InlineArray<8, Atomic<UInt64>>({ _ in Atomic(0) })
  private let terms = InlineArray<8, Atomic<UInt64>>({ _ in Atomic(0) })
  private let count = Atomic(0)

  /// Data at `revision` or a later one has `term`.
  func record(_ term: UInt64, since revision: UInt64) {
    guard term != 0, term != self.term(at: .max) else { return }
    let next = count.load(ordering: .relaxed)
    revisions[next % Self.capacity].store(revision, ordering: .relaxed)
    terms[next % Self.capacity].store(term, ordering: .relaxed)
    count.store(next + 1, ordering: .releasing)
  }

  /// At least 1. If the term is unknown, a low one is safe: it only makes a client look for another member.
  func term(at revision: UInt64) -> UInt64 {
    let end = count.load(ordering: .acquiring)
    var change = end - 1
    while change >= 0, change > end - Self.capacity {
      let slot = change % Self.capacity
      if revisions[slot].load(ordering: .relaxed) <= revision { return terms[slot].load(ordering: .relaxed) }
      change -= 1
    }
    return 1
  }
}
