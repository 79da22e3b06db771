// Counts the keys in a range. At the latest revision, that takes two rank lookups. At a past revision, it uses the
// cheaper of two methods, and can resume after it exhausts its budget.
import NeedletailBackend

extension RangeReader {
  /// Keys in the range at the revision.
  func count() throws(MVCCError) -> UInt64 {
    if isLatest { return range.isEmpty ? 0 : try entries(of: state.current) }
    var counter = try HistoricalCounter(self)
    return try counter.count()
  }

  /// Entries of a tree in the range. O(log n).
  func entries(of tree: TreeView) throws(MVCCError) -> UInt64 {
    if tree.isCold, range.kind == .bounded { tree.request([range.lower, range.upper], valueBytes: 0) }
    switch range.kind {
    case .single: return range.lower.count > store.keyLimit ? 0 : try tree.find(range.lower) == nil ? 0 : 1
    case .unbounded: return tree.count &- (try tree.position(of: range.lower))
    case .bounded: return try tree.position(of: range.upper) &- (try tree.position(of: range.lower))
    }
  }
}

extension Store {
  /// The number of keys in an interval, given as a range request's key and range_end. O(log n).
  package func keyCount(_ view: SnapshotView, from key: [UInt8], to end: [UInt8]) throws(MVCCError) -> UInt64 {
    let state = state(view)
    let count: Result<UInt64, MVCCError> = key.withUnsafeBytes { key in
      end.withUnsafeBytes { end in
        let range = KeyRange(key: key, rangeEnd: end)
        let reader = RangeReader(
          store: self, state: state, range: range, revision: state.revision, bound: responseLimit)
        do throws(MVCCError) { return .success(try reader.count()) } catch { return .failure(error) }
      }
    }
    return try count.get()
  }
}

/// A resumable count at a past revision.
struct HistoricalCounter: ~Copyable {
  private let reader: RangeReader
  private var scan: HistoricalScan
  private var scanned: UInt64 = 0
  /// When counting by correction, the cursor at the next change since the revision.
  private var changes: Cursor
  private var isCorrecting = false
  private var hasChange = false
  /// The keys that those changes have deleted, less those that they have created. It wraps around.
  private var correction: UInt64 = 0

  init(_ reader: RangeReader) throws(MVCCError) {
    self.reader = reader
    scan = HistoricalScan(reader, descends: false)
    changes = reader.state.log.cursor()
    // The cost of applying a command must be deterministic. It must not depend on how many tombstones this member has
    // removed so far, so a batch always scans.
    guard reader.range.kind != .single, !reader.range.isEmpty, !reader.state.isBatch else { return }
    // A scan visits every live or deleted key of the range. A correction visits every change since the revision.
    let keys = try reader.entries(of: reader.state.current) &+ (try reader.entries(of: reader.state.graveyard))
    let log = reader.state.log
    let first = Revision(main: reader.revision + 1, sub: 0)
    let since = log.count &- (try LogKey(first).withBytes { (name) throws(MVCCError) in try log.position(of: name) })
    guard since < keys else { return }
    isCorrecting = true
    hasChange = try LogKey(first).withBytes { (name) throws(MVCCError) in try changes.move(to: name) }
  }

  /// Starts or resumes the count with the remaining budget.
  mutating func count() throws(MVCCError) -> UInt64 {
    if isCorrecting { return try countByCorrection() }
    var entry = ScanEntry()
    while try scan.next(&entry) { scanned += 1 }
    return scanned
  }

  /// Takes the current count, and undoes each change since the revision.
  private mutating func countByCorrection() throws(MVCCError) -> UInt64 {
    while hasChange {
      try reader.state.budget.take()
      try correct()
    }
    return try reader.entries(of: reader.state.current) &+ correction
  }

  private mutating func correct() throws(MVCCError) {
    let row = try changes.change(named: try changes.name)
    if reader.range.contains(row.key) {
      if row.replaced == .record { correction &+= 1 }
      if row.kind == .put { correction &-= 1 }
    }
    hasChange = try changes.step()
  }
}
