// Loads the pages of a read into memory, without building its response. Another thread can then serve the read without
// waiting for the disk. Errors are ignored, because the read itself reports them.
import CNeedletail
import NeedletailBackend

extension Store {
  /// False if the range is too large to be loaded first and read afterwards. A load that takes long stops early.
  package func load(_ view: SnapshotView, _ query: RangeQuery) -> Bool {
    load(view) { (loader) throws(MVCCError) in try loader.load(query) }
  }

  /// The same for a read-only transaction.
  package func load(_ view: SnapshotView, _ transaction: Transaction) -> Bool {
    load(view) { (loader) throws(MVCCError) in
      // Unlike a range, it cannot continue in chunks.
      loader.room = inlineLimit
      loader.state.request(transaction, valueBytes: inlineLimit)
      var path = try TransactionPath(transaction, in: loader.state, self)
      try transaction.check(&path, in: loader.state, self)
      try transaction.forEachChosen(&path) { (operation) throws(MVCCError) in
        if case .range(let query) = operation { try loader.load(query) }
      }
    }
  }

  private func load(_ view: SnapshotView, _ body: (inout Loader) throws(MVCCError) -> Void) -> Bool {
    do throws(MVCCError) {
      try ReadBudget.with(0) { (budget) throws(MVCCError) in
        budget.refill(2 * reads.inlineRecords, yieldsToDisk: true)
        // A finger would skip branches that the read needs.
        var loader = Loader(store: self, state: state(view.concurrent, budget))
        try body(&loader)
      }
    } catch .responseTooLarge { return false } catch {}
    return true
  }
}

private struct Loader {
  let store: Store
  let state: StoreState
  var room = MemoryLimit.loadBytes

  mutating func load(_ query: RangeQuery) throws(MVCCError) {
    let revision = query.revision <= 0 ? state.revision : UInt64(query.revision)
    let range = KeyRange(key: query.key, rangeEnd: query.rangeEnd)
    guard revision >= state.compacted, revision <= state.revision, !range.isEmpty else { return }
    if query.isPlainGet {
      if query.key.count <= store.keyLimit, let record = try state.current.find(query.key) { try load(record) }
      return
    }
    let reader = RangeReader(store: store, state: state, range: range, revision: revision, bound: .max)
    if query.countOnly { _ = try reader.count() } else { try scan(reader, query) }
  }

  private mutating func scan(_ reader: RangeReader, _ query: RangeQuery) throws(MVCCError) {
    var scan = AnyScan(reader, query)
    var (entry, page, passed) = (ScanEntry(), PageCount(reader, query), Int64(0))
    while try scan.next(&entry) {
      if passed == 0 { page.begin(at: entry.key, reader) }
      try load(entry.fields)
      let fields = try RecordFields(entry.fields)
      if query.passes(createRevision: fields.createRevision, modRevision: fields.modRevision) { passed += 1 }
      if query.limit > 0, passed > query.limit, query.target == .key || query.scannedMax < .max {
        page.end(before: entry.key, reader)
        break
      }
    }
    guard query.limit > 0, passed > query.limit else { return }
    _ = try page.total(reader, emitted: UInt64(query.limit), recount: reader.count)
  }

  private mutating func load(_ record: UnsafeRawBufferPointer) throws(MVCCError) {
    guard room > 0 else { throw .responseTooLarge(limit: MemoryLimit.loadBytes) }
    room -= record.count
    guard let start = record.baseAddress else { return }
    // The last page arrives last, so the thread sleeps once.
    for offset in stride(from: record.count - 1, through: 0, by: -4096) { nt_touch(start + offset) }
  }
}
