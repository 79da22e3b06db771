// Range: builds one response body from one pinned snapshot.
import NeedletailBackend
import NeedletailSystem
import Synchronization

extension Store {
  /// Appends a RangeResponse body to `out`. On error, `out` is unchanged. A point get is O(log n), and a range is
  /// O(log n + response), including its count. Throws `responseTooLarge` with `inlineLimit` if the response exceeds that
  /// limit, and `scanLimitExceeded` if the scan is too long. In both cases the caller should use a `RangeStream`.
  package func range(_ view: SnapshotView, _ query: RangeQuery, into out: inout OutBuffer) throws(MVCCError) {
    guard query.key.count > 0 else { throw .keyNotProvided }
    if query.isPlainGet { return try pointGet(view, query, into: &out) }
    let mark = out.count
    do throws(MVCCError) {
      guard inlineLimit < responseLimit else { return try generalRange(state(view), query, responseLimit, into: &out) }
      // Sorting visits every kept entry twice.
      let records = query.target == .key ? reads.inlineRecords : 2 * reads.inlineRecords
      try ReadBudget.with(records) { (budget) throws(MVCCError) in
        let state = state(view, budget)
        var query = query
        // A stream of separate messages, which the gateway uses, can only be in key order.
        query.prefersStream = query.prefersStream && query.rangeEnd.count > 0 && query.target == .key
        try generalRange(state, query, min(inlineLimit, query.atOnce), into: &out)
      }
    } catch {
      out.truncate(to: mark)
      throw error
    }
  }

  /// A stream may have to wait for others, so a range that could be served inline is streamed only while few are open.
  fileprivate var hasFewStreams: Bool { openStreams.load(ordering: .relaxed) < 8 }

  /// Like `range`, but without the inline limits. For threads that may block.
  package func wholeRange(
    _ view: SnapshotView, _ query: RangeQuery, _ goesOn: @escaping ContinuationCheck, into out: inout OutBuffer
  ) throws(MVCCError) {
    guard query.key.count > 0 else { throw .keyNotProvided }
    try ReadBudget.with(.max, goesOn: goesOn) { (budget) throws(MVCCError) in
      try generalRange(state(view, budget), query, responseLimit, into: &out)
    }
  }

  private func generalRange(
    _ state: StoreState, _ query: RangeQuery, _ bound: Int, into out: inout OutBuffer
  ) throws(MVCCError) {
    try range(state, query, .whole(term: query.term), bound, into: &out)
  }

  /// Appends a RangeResponse inside a TxnResponse. On error, the caller must truncate `out`.
  func rangePart(
    _ state: StoreState, _ query: RangeQuery, _ bound: Int, into out: inout OutBuffer
  ) throws(MVCCError) {
    try range(state, query, .part, bound, into: &out)
  }

  private func range(
    _ state: StoreState, _ query: RangeQuery, _ scope: ResponseHeaderEncoder.Scope, _ bound: Int,
    into out: inout OutBuffer
  ) throws(MVCCError) {
    let asked = query.revision <= 0 ? state.revision : UInt64(query.revision)
    guard asked <= state.revision else { throw .futureRevision }
    guard asked >= state.compacted else { throw .compacted }

    let start = out.reserve(ResponseHeaderEncoder.maxSize)
    out.advance(header.write(start, revision: state.revision, scope) - start)
    let range = KeyRange(key: query.key, rangeEnd: query.rangeEnd)
    guard !range.isEmpty, query.key.count <= keyLimit || range.kind != .single else { return }

    if query.isPlainGet { return try appendOne(state, query.key, bound, into: &out) }
    let reader = RangeReader(store: self, state: state, range: range, revision: asked, bound: bound)
    if query.countOnly {
      appendCount(try reader.count(), to: &out)
    } else if query.target != .key {
      try reader.sorted(query, into: &out)
    } else if range.kind == .single, !reader.isLatest, !state.isBatch, !query.hasFilters {
      try reader.pastGet(query, into: &out)
    } else {
      try reader.inOrder(query, into: &out)
    }
  }

  /// A plain get inside a transaction. It charges the budget as much as a scan of a one-key range, because entries of
  /// older logs must replay with their original results.
  private func appendOne(
    _ state: StoreState, _ key: UnsafeRawBufferPointer, _ bound: Int, into out: inout OutBuffer
  ) throws(MVCCError) {
    try state.budget.take()
    guard let record = try state.current.find(key) else { return }
    let fields = UnsafeRawBufferPointer(rebasing: record[(try VersionHeader.size(of: record))...])
    let start = out.reserve(keyValueOverhead &+ key.count &+ fields.count &+ 2)
    let end = writeKeyValue(start, tag: ResponseTag.rangeKVs, key: key, fields: fields)
    guard end - start <= bound else { throw .responseTooLarge(limit: bound) }
    out.advance(writeByte(1, writeByte(ResponseTag.rangeCount, end)) - start)
    try state.budget.take()
  }
}

func appendCount(_ count: UInt64, to out: inout OutBuffer) {
  guard count > 0 else { return }
  let start = out.reserve(11)
  out.advance(writeVarint(count, writeByte(ResponseTag.rangeCount, start)) - start)
}

/// One range of one state at one revision.
struct RangeReader {
  let store: Store
  let state: StoreState
  let range: KeyRange
  let revision: UInt64
  /// The maximum bytes of key-value pairs in the response.
  let bound: Int

  var isLatest: Bool { revision == state.revision }

  /// One key at a past revision, by gets instead of two cursors. Commands scan, because their budgets must not change.
  func pastGet(_ query: RangeQuery, into out: inout OutBuffer) throws(MVCCError) {
    try state.budget.take()
    guard let newest = try state.last(query.key, at: state.revision) else { return }
    if newest.revision.main > revision { state.budget.spend(HistoricalScan.historyCost) }
    var history = History(state)
    guard let version = try history.version(of: query.key, from: newest, at: revision) else { return }
    let mark = out.count
    try appendEntry(query.key, version.fields, keysOnly: query.keysOnly, to: &out)
    guard out.count - mark <= bound else { throw .responseTooLarge(limit: bound) }
    appendCount(1, to: &out)
  }

  /// Scans in ascending or descending key order, applying the filters and the limit. One pass writes the response.
  func inOrder(_ query: RangeQuery, into out: inout OutBuffer) throws(MVCCError) {
    let more: Bool
    let emitted: UInt64
    let seen: UInt64
    let descends = query.order == .descend
    var page = PageCount(self, query)
    if isLatest && descends {
      var scan = DescendingScan(state, range, entriesMax: query.scannedMax)
      (emitted, seen, more) = try emit(&scan, query, &page, into: &out)
    } else if isLatest {
      var scan = LatestScan(state, range, entriesMax: query.scannedMax)
      (emitted, seen, more) = try emit(&scan, query, &page, into: &out)
    } else {
      var scan = HistoricalScan(self, descends: descends, entriesMax: query.scannedMax)
      (emitted, seen, more) = try emit(&scan, query, &page, into: &out)
    }
    assert(emitted <= seen)
    if more {
      out.append(byte: ResponseTag.rangeMore)
      out.append(byte: 1)
    }
    // A scan that reached the end has seen every key. One that stopped at the limit needs a separate count.
    appendCount(more ? try page.total(self, emitted: emitted, recount: count) : seen, to: &out)
  }

  /// Returns the numbers of entries written and scanned, and whether the limit excluded any.
  private func emit<Scan: RangeScan & ~Copyable>(
    _ scan: inout Scan, _ query: RangeQuery, _ page: inout PageCount, into out: inout OutBuffer
  ) throws(MVCCError) -> (emitted: UInt64, seen: UInt64, more: Bool) {
    let mark = out.count
    let limit = query.limit > 0 ? UInt64(query.limit) : UInt64.max
    var emitted: UInt64 = 0
    var seen: UInt64 = 0
    var entry = ScanEntry()
    var checkAt = query.prefersStream && !query.hasFilters ? bound / 32 : bound
    while try scan.next(&entry) {
      if seen == 0 { page.begin(at: entry.key, self) }
      seen += 1
      if query.hasFilters {
        let fields = try RecordFields(entry.fields)
        guard query.passes(createRevision: fields.createRevision, modRevision: fields.modRevision) else { continue }
      }
      if emitted == limit {
        page.end(before: entry.key, self)
        return (emitted, seen, true)
      }
      try appendEntry(entry.key, entry.fields, keysOnly: query.keysOnly, to: &out)
      emitted += 1
      if let cuts = query.cuts, out.count > cuts.pointee.next { cuts.pointee.cut(&out) }
      if out.count - mark > checkAt {
        try checkSize(out.count - mark, of: emitted, limit: limit, query)
        checkAt = bound
      }
    }
    return (emitted, seen, false)
  }

  /// Throws if the response is too large, or will be if the remaining pairs are like those so far. Building it up to the bound only to
  /// drop it would double its cost. The keys of the latest revision stand in for those of a past one.
  @inline(never)
  private func checkSize(_ bytes: Int, of emitted: UInt64, limit: UInt64, _ query: RangeQuery) throws(MVCCError) {
    guard bytes <= bound else { throw .responseTooLarge(limit: bound) }
    let fitting = UInt64(bound / (bytes / Int(emitted)))
    guard limit > fitting, try entries(of: state.current) > fitting else { return }
    // Among many streams, a wrong estimate would make a small range wait.
    if !store.hasFewStreams, try !exceedsBound(query, limit: limit) { return }
    throw .responseTooLarge(limit: bound)
  }

  /// Adds up the sizes of the pairs without copying them. The query must have no filters.
  private func exceedsBound(_ query: RangeQuery, limit: UInt64) throws(MVCCError) -> Bool {
    try ReadBudget.with(store.reads.inlineRecords) { (budget) throws(MVCCError) in
      var state = state
      state.budget = budget
      let reader = RangeReader(store: store, state: state, range: range, revision: revision, bound: bound)
      var scan = AnyScan(reader, query)
      var (entry, bytes, left) = (ScanEntry(), 0, limit)
      while bytes <= bound, left > 0, try scan.next(&entry) {
        bytes += try Self.size(of: entry, keysOnly: query.keysOnly)
        left -= 1
      }
      return bytes > bound
    }
  }

  /// Bytes that `appendEntry` appends.
  static func size(of entry: ScanEntry, keysOnly: Bool) throws(MVCCError) -> Int {
    let fields = keysOnly ? try RecordFields(entry.fields).encodedSize(keysOnly: true) : entry.fields.count
    return keyValueSize(key: entry.key.count, fields: fields)
  }

  func appendEntry(
    _ key: UnsafeRawBufferPointer, _ fields: UnsafeRawBufferPointer, keysOnly: Bool, to out: inout OutBuffer
  ) throws(MVCCError) {
    if keysOnly {
      let parsed = try RecordFields(fields)
      let size = parsed.encodedSize(keysOnly: true)
      let start = out.reserve(keyValueOverhead + key.count + size)
      let at = writeKey(start, tag: ResponseTag.rangeKVs, key: key, fieldsSize: size)
      out.advance(parsed.write(at, keysOnly: true) - start)
    } else {
      let start = out.reserve(keyValueOverhead + key.count + fields.count)
      out.advance(writeKeyValue(start, tag: ResponseTag.rangeKVs, key: key, fields: fields) - start)
    }
  }
}
