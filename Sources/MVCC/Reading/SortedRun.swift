// Ranges sorted by a field other than the key. The steps are in etcd's order: collect, filter, sort, truncate.
//
// Pages stay pinned, so a key-value pair costs only a few words and a copy of its key until it is written. A whole range
// by a number is sorted by radix, and any other with a heap. Both can stop after any pair, so no step takes long. The
// sorted ranges of a store share a memory budget, and a range that exceeds it is rejected.
import NeedletailSystem
import Synchronization

extension RangeReader {
  func sorted(_ query: RangeQuery, into out: inout OutBuffer) throws(MVCCError) {
    let run = SortedRun(self, query)
    try run.gather()
    guard run.byteCount <= bound else { throw .responseTooLarge(limit: bound) }
    while let entry = run.next() { try appendEntry(entry.key, entry.fields, keysOnly: query.keysOnly, to: &out) }
    if run.hasMore {
      out.append(byte: ResponseTag.rangeMore)
      out.append(byte: 1)
    }
    appendCount(run.hasMore ? try count() : run.seen, to: &out)
  }
}

/// The memory budget for sorted ranges. A store has one for all its readers and one for applying commands.
package final class SortBudget: Sendable {
  private let held = Atomic<Int>(0)
  package let bytesMax: Int

  init(bytesMax: Int) { self.bytesMax = bytesMax }

  package func take(_ count: Int) -> Bool {
    let sum = held.wrappingAdd(count, ordering: .relaxed).newValue
    if sum <= bytesMax { return true }
    held.wrappingSubtract(count, ordering: .relaxed)
    return false
  }

  package var heldBytes: Int { held.load(ordering: .relaxed) }

  package func giveBack(_ count: Int) { held.wrappingSubtract(count, ordering: .relaxed) }
}

/// Collects the key-value pairs of one range, then returns them in order. The reader's snapshot must stay pinned.
/// Run-time exclusivity checks are disabled, because they would take a fifth of the time.
final class SortedRun {
  /// What a pair is charged beside its key. Commands are rejected by it, so old entries replay only with this value.
  private static var chargePerPair: Int { 40 }

  private let reader: RangeReader
  private let budget: SortBudget
  private let query: RangeQuery
  private let usesHeap: Bool
  @exclusivity(unchecked) private var scan: AnyScan
  @exclusivity(unchecked) private var heap: SortHeap
  @exclusivity(unchecked) private var radix: RadixSort
  @exclusivity(unchecked) private var isScanned = false
  /// Bytes taken from the store's budget.
  @exclusivity(unchecked) private var reserved = 0
  @exclusivity(unchecked) private(set) var seen: UInt64 = 0
  @exclusivity(unchecked) private var passed: UInt64 = 0
  /// The encoded size of the pairs in a response.
  @exclusivity(unchecked) private(set) var byteCount = 0

  /// Preserves a quirk of etcd: limit push-down is disabled by an explicit order, but not by a sort target. With a
  /// target other than the key and order NONE, the first limit + 1 keys are read and then sorted in ascending order.
  init(_ reader: RangeReader, _ query: RangeQuery) {
    self.reader = reader
    budget = reader.state.isBatch ? reader.store.applyingSortBudget : reader.store.sortBudget
    self.query = query
    usesHeap = query.limit > 0 || query.target == .value
    scan = AnyScan(reader, query)
    heap = SortHeap(query)
    radix = RadixSort(descends: query.order == .descend)
  }

  deinit { budget.giveBack(reserved) }

  /// Whether the limit excluded any pairs. Valid once `gather` has finished.
  var hasMore: Bool { query.limit > 0 && passed > UInt64(query.limit) }

  /// Collects and sorts all pairs. If it exhausts the budget, the next call resumes. A radix sort is charged only
  /// `inSteps`, because it must not count toward the limit of a transaction.
  func gather(inSteps: Bool = false) throws(MVCCError) {
    if !isScanned { try scanAll() }
    isScanned = true
    guard !usesHeap else { return try heap.order(reader.state.budget) }
    while !radix.sort(pairs: 1_024) {
      guard inSteps else { continue }
      reader.state.budget.spend(63)
      try reader.state.budget.take()
    }
  }

  private func scanAll() throws(MVCCError) {
    var entry = ScanEntry()
    let (scannedMax, hasFilters) = (UInt64(query.scannedMax), query.hasFilters)
    while seen < scannedMax, try scan.next(&entry) {
      seen += 1
      let fields = try RecordFields(entry.fields)
      guard !hasFilters || query.passes(createRevision: fields.createRevision, modRevision: fields.modRevision) else {
        continue
      }
      passed += 1
      if query.target == .value { reader.state.budget.spend(bytes: fields.value.count) }
      try take(entry, rank: rank(fields, entry))
    }
  }

  /// The next pair in sort order, once `gather` has finished. Its key is valid for the lifetime of the run.
  @inline(__always) func next() -> ScanEntry? { usesHeap ? heap.next() : radix.next() }

  @inline(__always) private func take(_ entry: ScanEntry, rank: UInt64) throws(MVCCError) {
    if usesHeap {
      let pairs = heap.count + 1
      if heap.isFull {
        guard let last = heap.last(ifAfter: entry, rank: rank) else { return }
        byteCount -= try RangeReader.size(of: last, keysOnly: query.keysOnly)
      }
      heap.add(entry, rank: rank)
      try reserve(heap.keyBytes + pairs * Self.chargePerPair)
    } else {
      radix.add(entry, rank: rank)
      try reserve(radix.keyBytes + radix.count * Self.chargePerPair)
    }
    byteCount += try RangeReader.size(of: entry, keysOnly: query.keysOnly)
    // With a limit, the kept pairs may still be replaced by smaller ones.
    guard query.limit > 0 || byteCount <= reader.bound else { throw .responseTooLarge(limit: reader.bound) }
  }

  @inline(__always) private func reserve(_ held: Int) throws(MVCCError) {
    guard held > reserved else { return }
    let more = max(1 << 16, held)
    guard budget.take(more) else { throw .sortTooLarge(limit: budget.bytesMax) }
    reserved += more
  }

  @inline(__always) private func rank(_ fields: RecordFields, _ entry: ScanEntry) -> UInt64 {
    switch query.target {
    case .version: return fields.version
    case .create: return fields.createRevision
    case .mod: return fields.modRevision
    case .key: return 0
    case .value:
      // The value's offset within the fields, and its length.
      guard let start = fields.value.baseAddress, let base = entry.fields.baseAddress else { return 0 }
      return UInt64(start - base) << 32 | UInt64(fields.value.count)
    }
  }
}
