// Compares the beginning of a watch with the replica's last revisions. A restored upstream may have caught up with the
// replica's revision, and then only its events show that it has another history.
import NeedletailMVCC

/// The events of the store's last revisions. It is empty after a base copy.
package struct RecentHistory: Sendable {
  /// Both limits are in addition to the last revision.
  static let revisionsMax = 100
  static let bytesMax = 256 << 10

  private(set) var entries: [ReplicaEntry] = []

  package init() {}

  /// `new` continues the entries without a gap.
  mutating func append(_ new: ArraySlice<ReplicaEntry>) {
    entries += new.suffix(Self.revisionsMax + 1)
    var (first, bytes) = (max(entries.count - 1, 0), 0)
    while first > 0, entries.count - first <= Self.revisionsMax {
      bytes += entries[first - 1].bytes.count
      guard bytes <= Self.bytesMax else { break }
      first -= 1
    }
    entries.removeFirst(first)
  }
}

/// The upstream's events or keys differ from those that the store has.
struct HistoryMismatch: Error, CustomStringConvertible {
  let revision: UInt64

  var description: String { "its revision \(revision) differs from the replica's" }
}

/// Follows one watch. It also verifies that the revisions are consecutive.
struct HistoryCheck {
  /// The watch's first revision. This may be the upstream's compacted one, of which etcd keeps only each key's last put.
  let start: UInt64
  /// The revision that the watch must send next.
  private(set) var next: UInt64
  /// The store's revision when the watch began.
  private let last: UInt64
  private var expected: [ReplicaEntry] = []
  private(set) var hasPassed = true
  /// The revision that the watch has sent after a gap. The watch is of no further use.
  private(set) var skippedTo: UInt64?

  /// For a watch that repeats no revision.
  init(after last: UInt64) { (self.last, start, next) = (last, last + 1, last + 1) }

  /// `compacted` is the higher of both sides' compacted revisions, as far as they are known.
  ///
  /// The watch repeats `last` even if there is nothing to compare. etcd before 3.4.36 and 3.5.18 silently omits deletions
  /// from a watch that starts at the compacted revision, which the next revision might be.
  init(_ history: RecentHistory, last: UInt64, compacted: UInt64) {
    expected = history.entries.filter { $0.index >= compacted }
    if mutant(.replicaComparesOneRevision) { expected = expected.suffix(1) }
    // Just after a base copy, its revision comes first, so that all others are compared in full.
    let (first, oldest) = (expected.first?.index ?? last, max(compacted, Store.firstRevision))
    (self.last, start) = (last, first == oldest + 1 ? oldest : first)
    next = start
    guard last > compacted || mutant(.replicaAwaitsCompacted), let final = expected.last else { return }
    hasPassed = start == last && (try? final.withEvents { $0.last?.isDelete }) != false
    if mutant(.replicaAwaitsCompacted) { hasPassed = false }
  }

  var request: [UInt8] { UpstreamRequest.watch(from: start) }

  /// Whether the watch has sent a revision that the store lacked.
  var hasAdvanced: Bool { next > last + 1 }

  /// Takes a WatchResponse, which holds whole revisions. Returns the entries for the store, up to a gap. A gap is an
  /// error unless the watch has advanced, because another watch would then begin and end in the same way.
  mutating func take(_ response: [UInt8]) throws -> [ReplicaEntry] {
    var entries = try response.withUnsafeBytes(ReplicaEntry.revisions)
    var compared = 0
    for (at, entry) in entries.enumerated() {
      guard entry.index == next || (entry.index == next + 1 && next == start && start <= last) else {
        guard entry.index > next, hasAdvanced || mutant(.replicaResumesWithoutProgress), !mutant(.replicaCopiesAtGap)
        else { throw Divergence("the watch sent revision \(entry.index) after \(next - 1)") }
        skippedTo = entry.index
        entries.removeSubrange(at...)
        break
      }
      next = entry.index + 1
      if entry.index > last {
        guard hasPassed else { throw HistoryMismatch(revision: last) }
      } else if expected.isEmpty {
        entries[at] = entry.asComparison
      } else {
        try compare(entry)
        compared += 1
      }
    }
    entries.removeFirst(compared)
    if next > last { expected = [] }
    return entries
  }

  private mutating func compare(_ entry: ReplicaEntry) throws {
    guard let own = expected.first(where: { $0.index == entry.index }) else { return }
    let mayLackEvents = entry.index == start && !mutant(.replicaExpectsCompactedEvents)
    let isSame = try own.withEvents { ours in
      try entry.withEvents { theirs in
        guard mayLackEvents else { return ours.elementsEqual(theirs) { $0.isSame(as: $1) } }
        var rest = ours[...]
        return theirs.allSatisfy { event in
          rest = rest.drop { !$0.isSame(as: event) }
          return rest.popFirst() != nil
        }
      }
    }
    guard isSame else { throw HistoryMismatch(revision: entry.index) }
    if entry.index == last { hasPassed = true }
  }
}
