// Sorts key-value pairs with a heap, and keeps only the first `limit` of them. Pairs must arrive in key order.
import NeedletailSystem

struct SortHeap: ~Copyable {
  /// A pair's key is in `keys`, and its fields are in the pinned page.
  private struct Entry {
    /// The sort key. When sorting by value, the value's offset and length.
    let rank: UInt64
    /// The position in key order.
    let place: UInt64
    let start: UnsafeRawPointer?
    // Both are below 2^31 by the engine's limits.
    let count: UInt32
    let keyCount: UInt32
    var keyOffset: Int

    var value: UnsafeRawBufferPointer {
      UnsafeRawBufferPointer(start: start?.advanced(by: Int(rank >> 32)), count: Int(rank & 0xFFFF_FFFF))
    }
  }

  private let limit: Int?
  private let isByValue: Bool
  private let descends: Bool
  /// With a limit, the root sorts last and is evicted first. Without one, it sorts first.
  private var entries: [Entry] = []
  /// The first `heapCount` entries form the heap. With a limit, the entries after them are already sorted.
  private var heapCount = 0
  private var (added, given) = (UInt64(0), 0)
  private var keys = OutBuffer()
  private var liveKeyBytes = 0

  init(_ query: RangeQuery) {
    (limit, isByValue, descends) = (
      query.limit > 0 ? Int(query.limit) : nil, query.target == .value, query.order == .descend
    )
  }

  deinit {
    var keys = keys
    keys.free()
  }

  var count: Int { entries.count }
  var isFull: Bool { entries.count == limit }
  /// Including the keys of evicted pairs.
  var keyBytes: Int { keys.count }

  /// The pair that a new one would evict from a full heap. Nil if the new one sorts after all others.
  func last(ifAfter pair: ScanEntry, rank: UInt64) -> ScanEntry? {
    isBefore(entry(pair, rank: rank), entries[0]) ? self.pair(entries[0]) : nil
  }

  /// Evicts the last pair if the heap is full. Copies the key, because the scan's next step invalidates it.
  mutating func add(_ pair: ScanEntry, rank: UInt64) {
    if isFull { liveKeyBytes -= Int(entries[0].keyCount) }
    if keys.count > 2 * liveKeyBytes + 1 << 16 { sweepKeys() }
    let new = entry(pair, rank: rank)
    keys.append(pair.key)
    (liveKeyBytes, added) = (liveKeyBytes + pair.key.count, added + 1)
    guard !isFull else { return sink(new) }
    var at = entries.count
    entries.append(new)
    heapCount += 1
    while at > 0, isAbove(new, entries[(at - 1) / 2]) {
      entries.swapAt(at, (at - 1) / 2)
      at = (at - 1) / 2
    }
  }

  /// Call after the last `add`. With a limit, it repeatedly moves the root to the end of the shrinking heap. If it exhausts
  /// the budget, the next call resumes.
  mutating func order(_ budget: ReadBudget) throws(MVCCError) {
    while limit != nil, heapCount > 1 {
      try budget.take()
      removeRoot()
    }
  }

  mutating func next() -> ScanEntry? {
    guard given < entries.count else { return nil }
    given += 1
    guard limit == nil else { return pair(entries[given - 1]) }
    removeRoot()
    return pair(entries[heapCount])
  }

  private mutating func removeRoot() {
    heapCount -= 1
    let moved = entries[heapCount]
    entries[heapCount] = entries[0]
    if heapCount > 0 { sink(moved) }
  }

  /// Replaces the root.
  private mutating func sink(_ new: Entry) {
    var at = 0
    while 2 * at + 1 < heapCount {
      var child = 2 * at + 1
      if child + 1 < heapCount, isAbove(entries[child + 1], entries[child]) { child += 1 }
      guard isAbove(entries[child], new) else { break }
      entries[at] = entries[child]
      at = child
    }
    entries[at] = new
  }

  /// Compacts `keys` by dropping the keys of evicted entries.
  private mutating func sweepKeys() {
    var kept = OutBuffer(capacity: liveKeyBytes)
    for at in entries.indices {
      let key = pair(entries[at]).key
      entries[at].keyOffset = kept.count
      kept.append(key)
    }
    keys.free()
    keys = kept
  }

  private func entry(_ pair: ScanEntry, rank: UInt64) -> Entry {
    Entry(
      rank: rank, place: added, start: pair.fields.baseAddress, count: UInt32(clamping: pair.fields.count),
      keyCount: UInt32(clamping: pair.key.count), keyOffset: keys.count)
  }

  private func pair(_ entry: Entry) -> ScanEntry {
    ScanEntry(
      key: UnsafeRawBufferPointer(rebasing: keys.bytes[entry.keyOffset..<entry.keyOffset + Int(entry.keyCount)]),
      fields: UnsafeRawBufferPointer(start: entry.start, count: Int(entry.count)))
  }

  @inline(__always) private func isAbove(_ a: Entry, _ b: Entry) -> Bool {
    limit == nil ? isBefore(a, b) : isBefore(b, a)
  }

  /// Ties keep ascending key order in both directions, as in etcd's sort of short lists.
  @inline(__always) private func isBefore(_ a: Entry, _ b: Entry) -> Bool {
    let order = isByValue ? compareBytes(a.value, b.value) : a.rank < b.rank ? -1 : a.rank > b.rank ? 1 : 0
    return order == 0 ? a.place < b.place : (order < 0) != descends
  }
}
