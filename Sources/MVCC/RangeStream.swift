// A large range in pieces: looked through once for its size, then written piece by piece, on a snapshot that stays pinned
// meanwhile. What it holds in memory is two cursors' worth, however large the answer is.
//
// Every frontend needs the size before the first byte, because a message's length stands in front of it; a frontend that sends
// pieces as messages of their own leaves the measuring out.
import NeedletailBackend
import NeedletailBytes
import Synchronization

/// Used by one thread. Gives its reader back when it goes.
package final class RangeStream {
  package enum Form: Sendable {
    /// One RangeResponse, cut anywhere between pairs: `measure`, then `write`.
    case measured
    /// Pieces that are RangeResponses themselves and give the whole when merged; header, more and count are the last.
    case pieces
  }

  private let reader: ReaderHandle
  private let range: RangeReader
  private let query: RangeQuery
  private let keys: UnsafeMutableRawPointer
  private let form: Form
  /// What the step under way may look at.
  private let budget: ReadBudget
  private var scan: AnyScan
  /// In place of the walk where the order is not that of keys.
  private let sorted: SortedRun?
  private var seen: UInt64 = 0
  private var emitted: UInt64 = 0
  /// Whether the walk is over, and then whether the limit left any out.
  private var ended: Bool?
  private var counter: PastCounter?
  private var page: PageCount
  /// What stands in front of the pairs and behind them, once it is known.
  private var head = OutBuffer()
  private var tail: OutBuffer?
  private var isBegun = false
  /// Bytes of the whole answer, when it has been measured.
  package private(set) var size = 0

  /// Takes `reader` over.
  package init(_ store: Store, _ reader: ReaderHandle, _ asked: RangeQuery, _ form: Form) throws(MVCCError) {
    // The request's bytes go away long before the answer is written.
    let room = UnsafeMutableRawBufferPointer.allocate(
      byteCount: max(1, asked.key.count + asked.rangeEnd.count), alignment: 1)
    budget = ReadBudget.make()
    let state = store.state(reader.pin(), budget)
    var query = asked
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
      bound: store.answerLimit)
    self.reader = reader
    self.query = query
    self.form = form
    page = PageCount(range, query)
    keys = room.baseAddress.unsafelyUnwrapped
    let isSorted = query.target != .key && !query.countOnly
    sorted = isSorted && !range.range.isEmpty ? SortedRun(range, query) : nil
    scan = isSorted || query.countOnly ? AnyScan() : AnyScan(range, descends: query.order == .descend)
    store.openStreams.add(1, ordering: .relaxed)
    let start = head.reserve(AnswerHeader.maxSize)
    head.advance(store.header.write(start, revision: state.revision, term: query.term) - start)
    // As `Store.range` judges; and between its look and this pin a compaction may have passed.
    guard query.key.count > 0 else { throw .keyNotProvided }
    guard revision <= state.revision else { throw .futureRevision }
    guard revision >= state.compacted else { throw .compacted }
  }

  deinit {
    range.store.openStreams.subtract(1, ordering: .relaxed)
    head.free()
    tail?.free()
    keys.deallocate()
    budget.free()
    reader.unpin()
    reader.free()
  }

  /// The next pair that the query wants; false at the end, which the limit may be.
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

  /// A step: false where its budget was spent before it came to its end.
  private func step(recordsMax: Int, _ body: () throws(MVCCError) -> Bool) throws(MVCCError) -> Bool {
    budget.refill(recordsMax, yieldsToDisk: range.state.current.isLargerThanMemory)
    do throws(MVCCError) { return try body() } catch .tooMuchToRead { return false }
  }

  /// Looks at up to so many entries more. True when all are measured: `size` is known, and writing may begin.
  package func measure(entriesMax: Int) throws(MVCCError) -> Bool {
    try step(recordsMax: entriesMax) { () throws(MVCCError) in
      if let sorted { try measure(sorted) } else { try measurePairs() }
      size += head.count + (try finish())
      seen = 0
      emitted = 0
      ended = nil
      scan = query.countOnly ? AnyScan() : AnyScan(range, descends: query.order == .descend)
      return true
    }
  }

  private func measurePairs() throws(MVCCError) {
    var entry = ScanEntry()
    while try next(&entry) {
      size += try RangeReader.size(of: entry, keysOnly: query.keysOnly)
      guard size <= range.bound else { throw .answerTooLarge(limit: range.bound) }
    }
  }

  private func measure(_ sorted: SortedRun) throws(MVCCError) {
    try sorted.gather()
    guard sorted.byteCount <= range.bound else { throw .answerTooLarge(limit: range.bound) }
    seen = sorted.seen
    ended = sorted.hasMore
    size = sorted.byteCount
  }

  /// Makes what stands behind the pairs, once: its size.
  private func finish() throws(MVCCError) -> Int {
    if let tail { return tail.count }
    let more = ended == true
    let count = more || query.countOnly ? try page.total(range, emitted: emitted, recount: countAll) : seen
    var tail = OutBuffer()
    if more {
      tail.append(byte: AnswerTag.rangeMore)
      tail.append(byte: 1)
    }
    appendCount(count, to: &tail)
    self.tail = tail
    return tail.count
  }

  /// All keys of the range. A count of the past takes many steps.
  private func countAll() throws(MVCCError) -> UInt64 {
    if range.isLatest { return try range.count() }
    if counter == nil { counter = try PastCounter(range) }
    return try counter?.count() ?? 0
  }

  /// Appends about so many bytes more, at least one pair, or nothing where there was much to look at. True when that was the last
  /// piece. `cuts` is as in `RangeQuery`.
  package func write(
    into out: inout OutBuffer, bytesMax: Int, cuts: UnsafeMutablePointer<FrameCuts>? = nil
  ) throws(MVCCError) -> Bool {
    let mark = out.count
    if !isBegun, form == .measured { out.append(head.bytes) }
    isBegun = true
    // A filter may pass over any number of entries: looking ends somewhere too.
    return try step(recordsMax: max(1, bytesMax / 8)) { () throws(MVCCError) in
      if let sorted {
        if ended == nil, form == .pieces { try measure(sorted) }
        while out.count - mark < bytesMax, let entry = sorted.next() {
          try range.appendEntry(entry.key, entry.fields, keysOnly: query.keysOnly, to: &out)
          cuts?.pointee.cut(&out)
        }
      } else {
        var entry = ScanEntry()
        while out.count - mark < bytesMax, try next(&entry) {
          try range.appendEntry(entry.key, entry.fields, keysOnly: query.keysOnly, to: &out)
          cuts?.pointee.cut(&out)
        }
      }
      guard out.count - mark < bytesMax else { return false }
      // In pieces, the end is a piece of its own.
      if form == .pieces, out.count > mark { return false }
      _ = try finish()
      if form == .pieces { out.append(head.bytes) }
      if let tail { out.append(tail.bytes) }
      return true
    }
  }
}

/// One of the walks, chosen when it is made.
struct AnyScan: ~Copyable, RangeScan {
  private var latest: LatestScan?
  private var descending: DescendingScan?
  private var past: PastScan?

  init(_ reader: RangeReader, descends: Bool) {
    latest = nil
    descending = nil
    past = nil
    if !reader.isLatest {
      past = PastScan(reader, descends: descends)
    } else if descends {
      descending = DescendingScan(reader.state, reader.range)
    } else {
      latest = LatestScan(reader.state, reader.range)
    }
  }

  /// One that has nothing more.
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
