// Streams a large range from a pinned snapshot: one pass measures its size, and a second writes it in chunks. Unless
// the range is sorted, the stream holds only two cursors in memory, regardless of the response size.
//
// A single message needs its size before the first byte, because it is length-prefixed. A frontend that sends each
// chunk as a separate message skips the measuring pass.
import NeedletailBackend
import NeedletailSystem
import Synchronization

/// Not thread-safe. Releases its reader when it is deallocated.
package final class RangeStream {
  package enum Form: Sendable {
    /// One RangeResponse, split between key-value pairs. Call `measure`, then `write`.
    case measured
    /// Each chunk is a RangeResponse, and merging them gives the full response. The chunk with the last pair also has
    /// header, more and count, because Kubernetes reads no further once its page is full.
    case pieces
  }

  private let reader: ReaderHandle
  private let view: SnapshotView
  private let range: RangeReader
  private let query: RangeQuery
  private let keys: UnsafeMutableRawPointer
  private let form: Form
  /// The budget of the current step.
  private let budget: ReadBudget
  private var scan: AnyScan
  /// Replaces `scan` if the range is not sorted by key.
  private let sorted: SortedRun?
  private var seen: UInt64 = 0
  private var emitted: UInt64 = 0
  /// Nil until the scan has ended. Then, whether the limit excluded any pairs.
  private var ended: Bool?
  private var counter: HistoricalCounter?
  private var page: PageCount
  /// The encoded fields before and after the pairs. `tail` is nil until the count is known.
  private var head = OutBuffer()
  private var tail: OutBuffer?
  private var isBegun = false
  /// The pair that the next chunk begins with. It is valid until the scan moves.
  private var ahead: ScanEntry?
  /// An encoded pair that may be the last. The budget ran out before its successor or the count was known.
  private var withheld = OutBuffer()
  /// The size of the whole response, valid after `measure` has finished.
  package private(set) var size = 0

  /// Takes ownership of `reader`. `term` returns the header's term for the stream's view, in place of the query's.
  package init(
    _ store: Store, _ reader: ReaderHandle, _ asked: RangeQuery, _ form: Form, term: ((SnapshotView) -> UInt64)? = nil
  ) throws(MVCCError) {
    // Copy the keys, because the request's buffer is released long before the response is written.
    let room = UnsafeMutableRawBufferPointer.allocate(
      byteCount: max(1, asked.key.count + asked.rangeEnd.count), alignment: 1)
    budget = ReadBudget.make()
    view = reader.pin()
    let state = store.state(view, budget)
    var query = asked
    if let term { query.term = term(view) }
    if let start = room.baseAddress {
      if let key = asked.key.baseAddress { start.copyMemory(from: key, byteCount: asked.key.count) }
      let end = start + asked.key.count
      if let source = asked.rangeEnd.baseAddress { end.copyMemory(from: source, byteCount: asked.rangeEnd.count) }
      query.key = UnsafeRawBufferPointer(start: start, count: asked.key.count)
      query.rangeEnd = UnsafeRawBufferPointer(start: end, count: asked.rangeEnd.count)
    }
    let revision = query.revision <= 0 ? state.revision : UInt64(query.revision)
    range = RangeReader(
      store: store, state: state, range: KeyRange(key: query.key, rangeEnd: query.rangeEnd), revision: revision,
      bound: store.responseLimit)
    self.reader = reader
    self.query = query
    self.form = form
    page = PageCount(range, query)
    keys = room.baseAddress.unsafelyUnwrapped
    let isSorted = query.target != .key && !query.countOnly
    sorted = isSorted && !range.range.isEmpty ? SortedRun(range, query) : nil
    scan = isSorted || query.countOnly ? AnyScan() : AnyScan(range, query)
    store.openStreams.add(1, ordering: .relaxed)
    let start = head.reserve(ResponseHeaderEncoder.maxSize)
    head.advance(store.header.write(start, revision: state.revision, term: query.term) - start)
    // Repeat the checks of `Store.range`: a compaction may have happened between its snapshot and this one.
    guard query.key.count > 0 else { throw .keyNotProvided }
    guard revision <= state.revision else { throw .futureRevision }
    guard revision >= state.compacted else { throw .compacted }
  }

  deinit {
    range.store.openStreams.subtract(1, ordering: .relaxed)
    head.free()
    tail?.free()
    withheld.free()
    keys.deallocate()
    budget.free()
    reader.unpin()
    reader.free()
  }

  package var isCold: Bool { range.state.current.isCold }

  /// Has the next step read ahead from its start.
  package func expectMisses() { view.expectMisses() }

  /// Moves to the next pair that passes the filters. Returns false at the end of the range or at the limit.
  private func next(_ entry: inout ScanEntry) throws(MVCCError) -> Bool {
    while ended == nil {
      guard try scan.next(&entry) else {
        ended = false
        break
      }
      if seen == 0 { page.begin(at: entry.key, range) }
      seen += 1
      if query.hasFilters {
        let fields = try RecordFields(entry.fields)
        guard query.passes(createRevision: fields.createRevision, modRevision: fields.modRevision) else { continue }
      }
      if query.limit > 0, emitted == UInt64(query.limit) {
        page.end(before: entry.key, range)
        ended = true
        break
      }
      emitted += 1
      return true
    }
    return false
  }

  /// Runs `body` with a fresh budget. Returns false if the budget ran out first.
  private func step(recordsMax: Int, _ body: () throws(MVCCError) -> Bool) throws(MVCCError) -> Bool {
    budget.refill(recordsMax, yieldsToDisk: isCold)
    do throws(MVCCError) { return try body() } catch .scanLimitExceeded { return false }
  }

  /// Scans up to `entriesMax` more entries. Returns true when `size` is final and writing may begin.
  package func measure(entriesMax: Int) throws(MVCCError) -> Bool {
    try step(recordsMax: entriesMax) { () throws(MVCCError) in
      if let sorted { try measure(sorted) } else { try measurePairs() }
      size += head.count + (try finish())
      seen = 0
      emitted = 0
      ended = nil
      scan = query.countOnly ? AnyScan() : AnyScan(range, query)
      return true
    }
  }

  private func measurePairs() throws(MVCCError) {
    var entry = ScanEntry()
    while try next(&entry) {
      size += try RangeReader.size(of: entry, keysOnly: query.keysOnly)
      guard size <= range.bound else { throw .responseTooLarge(limit: range.bound) }
    }
  }

  private func measure(_ sorted: SortedRun) throws(MVCCError) {
    try sorted.gather(inSteps: true)
    guard sorted.byteCount <= range.bound else { throw .responseTooLarge(limit: range.bound) }
    seen = sorted.seen
    ended = sorted.hasMore
    size = sorted.byteCount
  }

  /// Encodes the fields after the pairs, once, and returns their size.
  private func finish() throws(MVCCError) -> Int {
    if let tail { return tail.count }
    let more = ended == true
    let count = more || query.countOnly ? try page.total(range, emitted: emitted, recount: countAll) : seen
    var tail = OutBuffer()
    if more {
      tail.append(byte: ResponseTag.rangeMore)
      tail.append(byte: 1)
    }
    appendCount(count, to: &tail)
    self.tail = tail
    return tail.count
  }

  /// Counts all keys of the range. At a past revision, this can take many steps.
  private func countAll() throws(MVCCError) -> UInt64 {
    if range.isLatest { return try range.count() }
    if counter == nil { counter = try HistoricalCounter(range) }
    return try counter?.count() ?? 0
  }

  /// Appends about `bytesMax` more bytes: at least one pair, unless the scan budget runs out first. Returns true after
  /// the last chunk. `cuts` is as in `RangeQuery`.
  package func write(
    into out: inout OutBuffer, bytesMax: Int, cuts: UnsafeMutablePointer<FrameCuts>? = nil
  ) throws(MVCCError) -> Bool {
    let mark = out.count
    if !isBegun, form == .measured { out.append(head.bytes) }
    isBegun = true
    var lastPair = out.count
    out.append(withheld.bytes)
    withheld.free()
    // A filter may skip any number of entries, so the scan needs its own limit.
    let isLast = try step(recordsMax: max(1, bytesMax / 8)) { () throws(MVCCError) in
      if let sorted, ended == nil, form == .pieces { try measure(sorted) }
      var entry = ahead ?? ScanEntry()
      var hasEntry = ahead.take() != nil ? true : try nextInOrder(&entry)
      while hasEntry {
        guard out.count - mark < bytesMax else {
          ahead = entry
          return false
        }
        lastPair = out.count
        try range.appendEntry(entry.key, entry.fields, keysOnly: query.keysOnly, to: &out)
        cuts?.pointee.cut(&out)
        hasEntry = try nextInOrder(&entry)
      }
      _ = try finish()
      if form == .pieces { out.append(head.bytes) }
      if let tail { out.append(tail.bytes) }
      return true
    }
    if form == .pieces, !isLast, ahead == nil, !out.isRejected {
      withheld.append(UnsafeRawBufferPointer(rebasing: out.bytes[lastPair...]))
      out.truncate(to: lastPair)
    }
    return isLast
  }

  @inline(__always)
  private func nextInOrder(_ entry: inout ScanEntry) throws(MVCCError) -> Bool {
    guard let sorted else { return try next(&entry) }
    guard let found = sorted.next() else { return false }
    (entry.key, entry.fields) = (found.key, found.fields)
    return true
  }
}

/// One of the scan types, chosen at initialization.
struct AnyScan: ~Copyable, RangeScan {
  private var latest: LatestScan?
  private var descending: DescendingScan?
  private var past: HistoricalScan?

  init(_ reader: RangeReader, _ query: RangeQuery) {
    let descends = query.target == .key && query.order == .descend
    latest = nil
    descending = nil
    past = nil
    if !reader.isLatest {
      past = HistoricalScan(reader, descends: descends, entriesMax: query.scannedMax)
    } else if descends {
      descending = DescendingScan(reader.state, reader.range, entriesMax: query.scannedMax)
    } else {
      latest = LatestScan(reader.state, reader.range, entriesMax: query.scannedMax)
    }
  }

  /// An empty scan.
  init() {
    latest = nil
    descending = nil
    past = nil
  }

  mutating func next(_ entry: inout ScanEntry) throws(MVCCError) -> Bool {
    if let found = try latest?.next(&entry) { return found }
    if let found = try descending?.next(&entry) { return found }
    return try past?.next(&entry) ?? false
  }
}
