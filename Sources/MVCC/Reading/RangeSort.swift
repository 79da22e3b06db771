// Ranges sorted by a field other than the key. The steps are in etcd's order: collect, filter, sort, truncate.
//
// Pages stay pinned, so a key-value pair costs only a `SortEntry` and a copy of its key until it is written. With a
// limit, only the best `limit` pairs so far are kept; without one, all are. Both cases use a heap, so that the cost of
// sorting is spread over the pairs and no step takes long. The sorted ranges of a store share a memory budget, and a
// range that exceeds it is rejected.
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
final class SortedRun {
  private let reader: RangeReader
  private let budget: SortBudget
  private let query: RangeQuery
  private var scan: AnyScan
  /// The maximum numbers of entries to scan and to keep.
  private let scannedMax: UInt64
  private let keptMax: UInt64
  /// A heap during collection. With a limit, the root sorts last and is evicted first. Without one, it sorts first.
  private var entries: [SortEntry] = []
  private var isScanned = false
  private var isGathered = false
  /// The first `heapCount` entries form the heap. With a limit, the entries after them are already sorted.
  private var heapCount = 0
  private var given = 0
  private var keys = OutBuffer()
  private var liveKeyBytes = 0
  /// Bytes taken from the store's budget.
  private var reserved = 0
  private(set) var seen: UInt64 = 0
  private var passed: UInt64 = 0
  /// The encoded size of the pairs in a response.
  private(set) var byteCount = 0

  /// Preserves a quirk of etcd: limit push-down is disabled by an explicit order, but not by a sort target. With a
  /// target other than the key and order NONE, the first limit + 1 keys are read and then sorted in ascending order.
  init(_ reader: RangeReader, _ query: RangeQuery) {
    self.reader = reader
    budget = reader.state.isBatch ? reader.store.applyingSortBudget : reader.store.sortBudget
    self.query = query
    scan = AnyScan(reader, query)
    scannedMax = UInt64(query.scannedMax)
    keptMax = query.limit > 0 ? UInt64(query.limit) : UInt64.max
  }

  deinit {
    keys.free()
    budget.giveBack(reserved)
  }

  /// Whether the limit excluded any pairs. Valid once `gather` has finished.
  var hasMore: Bool { passed > keptMax }

  /// Collects all entries. If it exhausts the budget, the next call resumes.
  func gather() throws(MVCCError) {
    if isGathered { return }
    if !isScanned { try scanAll() }
    isScanned = true
    if isLimited { try order() }
    isGathered = true
  }

  private func scanAll() throws(MVCCError) {
    var entry = ScanEntry()
    while seen < scannedMax, try scan.next(&entry) {
      seen += 1
      let fields = try RecordFields(entry.fields)
      guard query.passes(createRevision: fields.createRevision, modRevision: fields.modRevision) else { continue }
      passed += 1
      if query.target == .value { reader.state.budget.spend(bytes: fields.value.count) }
      try take(entry, fields)
    }
  }

  /// Heapsort: repeatedly moves the root to the end of the shrinking heap.
  private func order() throws(MVCCError) {
    while heapCount > 1 {
      try reader.state.budget.take()
      heapCount -= 1
      entries.swapAt(0, heapCount)
      sink(0)
    }
  }

  /// The next entry in sort order, once `gather` has finished. Its key is valid for the lifetime of the run.
  func next() -> ScanEntry? {
    assert(isGathered)
    let entry: SortEntry
    if isLimited {
      guard given < entries.count else { return nil }
      entry = entries[given]
    } else {
      guard let first = entries.first else { return nil }
      entry = first
      let last = entries.removeLast()
      heapCount -= 1
      if !entries.isEmpty {
        entries[0] = last
        sink(0)
      }
    }
    given += 1
    return ScanEntry(key: entry.key(in: keys.bytes), fields: entry.bytes)
  }

  // MARK: The heap

  private var isLimited: Bool { query.limit > 0 }

  private func take(_ entry: ScanEntry, _ fields: RecordFields) throws(MVCCError) {
    var candidate = SortEntry(entry, rank: rank(fields, entry), place: passed, keyOffset: keys.count)
    if isLimited, UInt64(entries.count) == keptMax {
      // Keys arrive in ascending order, so the candidate loses a tie.
      guard let last = entries.first, isBefore(candidate, last) else { return }
      byteCount -= try size(of: last)
      liveKeyBytes -= Int(last.keyCount)
      try keep(&candidate, entry)
      entries[0] = candidate
      sink(0)
    } else {
      try keep(&candidate, entry)
      entries.append(candidate)
      heapCount += 1
      rise()
    }
    byteCount += try size(of: candidate)
    // With a limit, the kept pairs may still be replaced by smaller ones.
    guard isLimited || byteCount <= reader.bound else { throw .responseTooLarge(limit: reader.bound) }
  }

  /// Copies the key, because the scan's next step invalidates it.
  private func keep(_ candidate: inout SortEntry, _ entry: ScanEntry) throws(MVCCError) {
    if keys.count > 2 * liveKeyBytes + 1 << 16 { sweepKeys() }
    candidate.keyOffset = keys.count
    keys.append(entry.key)
    liveKeyBytes += entry.key.count
    let held = keys.count + (entries.count + 1) * MemoryLayout<SortEntry>.stride
    guard held > reserved else { return }
    let more = max(1 << 16, held)
    guard budget.take(more) else { throw .sortTooLarge(limit: budget.bytesMax) }
    reserved += more
  }

  /// Compacts `keys` by dropping the keys of evicted entries.
  private func sweepKeys() {
    var kept = OutBuffer(capacity: liveKeyBytes)
    for at in entries.indices {
      let key = entries[at].key(in: keys.bytes)
      entries[at].keyOffset = kept.count
      kept.append(key)
    }
    keys.free()
    keys = kept
  }

  private func isAbove(_ a: Int, _ b: Int) -> Bool {
    isLimited ? isBefore(entries[b], entries[a]) : isBefore(entries[a], entries[b])
  }

  private func rise() {
    var at = entries.count - 1
    while at > 0, isAbove(at, (at - 1) / 2) {
      entries.swapAt(at, (at - 1) / 2)
      at = (at - 1) / 2
    }
  }

  private func sink(_ start: Int) {
    var at = start
    while true {
      var top = at
      for child in [2 * at + 1, 2 * at + 2] where child < heapCount && isAbove(child, top) { top = child }
      guard top != at else { return }
      entries.swapAt(at, top)
      at = top
    }
  }

  // MARK: Sort order

  private func rank(_ fields: RecordFields, _ entry: ScanEntry) -> UInt64 {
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

  /// Ties keep ascending key order in both directions, as in etcd's sort of short lists.
  private func isBefore(_ a: SortEntry, _ b: SortEntry) -> Bool {
    let order: Int
    if query.target == .value {
      order = compareBytes(a.value, b.value)
    } else {
      order = a.rank < b.rank ? -1 : a.rank > b.rank ? 1 : 0
    }
    guard order != 0 else { return a.place < b.place }
    return (order < 0) != (query.order == .descend)
  }

  private func size(of entry: SortEntry) throws(MVCCError) -> Int {
    let scanned = ScanEntry(key: entry.key(in: keys.bytes), fields: entry.bytes)
    return try RangeReader.size(of: scanned, keysOnly: query.keysOnly)
  }
}

/// A key-value pair to be sorted. Its key is in an arena, and its fields are in the pinned page.
struct SortEntry {
  /// The sort key. When sorting by value, the value's offset and length.
  let rank: UInt64
  /// The position in key order.
  let place: UInt64
  private let start: UnsafeRawPointer?
  private let count: UInt32
  let keyCount: UInt32
  var keyOffset: Int

  init(_ entry: ScanEntry, rank: UInt64, place: UInt64, keyOffset: Int) {
    self.rank = rank
    self.place = place
    self.keyOffset = keyOffset
    start = entry.fields.baseAddress
    // Both are below 2^31 by the engine's limits.
    count = UInt32(clamping: entry.fields.count)
    keyCount = UInt32(clamping: entry.key.count)
  }

  var bytes: UnsafeRawBufferPointer { UnsafeRawBufferPointer(start: start, count: Int(count)) }

  var value: UnsafeRawBufferPointer {
    guard let start else { return UnsafeRawBufferPointer(start: nil, count: 0) }
    return UnsafeRawBufferPointer(start: start + Int(rank >> 32), count: Int(rank & 0xFFFF_FFFF))
  }

  func key(in keys: UnsafeRawBufferPointer) -> UnsafeRawBufferPointer {
    UnsafeRawBufferPointer(rebasing: keys[keyOffset..<(keyOffset + Int(keyCount))])
  }
}
