// The consistency check. It walks every tree of a snapshot and verifies key order, fence keys, prefixes, counts, levels
// and checksums. Each page must be either reachable exactly once or free in the bitmap.

import Glibc

/// The result of `Database.check()`: statistics for each tree, and up to `problemsMax` problems.
public struct CheckReport: Sendable {
  /// The statistics of one checked tree.
  public struct Tree: Sendable {
    /// The tree's name.
    public var name: String
    /// The height of the tree in pages, or 0 if it is empty.
    public var levels = 0
    /// The number of entries found.
    public var entries: UInt64 = 0
    /// The number of leaf pages.
    public var leafPages: UInt64 = 0
    /// The number of branch pages.
    public var branchPages: UInt64 = 0
    /// The number of overflow pages, which hold large values.
    public var overflowPages: UInt64 = 0
    /// Bytes used in leaf and branch pages, of `(leafPages + branchPages) × page size`.
    public var usedBytes: UInt64 = 0
  }
  /// One instance of corruption.
  public struct Problem: Sendable, Equatable {
    /// The page number. `needletail db dump-page` prints the page.
    public var page: UInt32
    /// The kind of corruption.
    public var reason: CorruptionReason
    /// Human-readable details.
    public var detail: String
  }
  /// The maximum number of problems in a report.
  public static let problemsMax = 100
  /// One report for each tree.
  public internal(set) var trees: [Tree] = []
  /// The problems found. Empty if the database is intact.
  public internal(set) var problems: [Problem] = []
  /// The number of pages in the file.
  public internal(set) var pages: UInt64 = 0
  /// The number of free pages.
  public internal(set) var freePages: UInt64 = 0
  /// Whether the check found no problems.
  public var isClean: Bool { problems.isEmpty }
}

struct TreeChecker {
  private let source: PageSource
  private let geometry: PageGeometry
  private let transaction: UInt64
  private(set) var report = CheckReport()
  private var reached: Bitmap
  private var buffer: [UInt8]
  /// The previous long key, in full.
  private var lastLong: [UInt8] = []

  init(source: PageSource, geometry: PageGeometry, transaction: UInt64) {
    self.source = source
    self.geometry = geometry
    self.transaction = transaction
    report.pages = UInt64(source.limit)
    reached = Bitmap(count: Int(source.limit))
    buffer = [UInt8](repeating: 0, count: geometry.pageSize * 2 + 16)
  }

  /// The constraints on a subtree: its fence keys, and what its parent records about it.
  private struct Expectation {
    var checksum: UInt32
    var level: Int
    var low: [UInt8]?
    var high: [UInt8]?
    var live: UInt64
    var transaction: UInt64
    var treePrefix: Int?
  }

  mutating func check(name: String, tree id: UInt8, root: TreeRoot) {
    lastLong = []
    report.trees.append(.init(name: name, levels: root.page == 0 ? 0 : Int(root.level) + 1))
    guard root.page != 0 else {
      if root.live != 0 { problem(0, .count, "empty tree \(name) counts \(root.live) entries") }
      return
    }
    let expected = Expectation(
      checksum: root.checksum, level: Int(root.level), low: nil, high: nil, live: root.live, transaction: transaction,
      treePrefix: nil)
    visit(root.page, tree: id, expected)
  }

  /// A page must be marked as used if and only if it is reachable.
  mutating func checkFreeSpace(_ free: FreeSpace) {
    report.freePages = UInt64(free.reusablePages)
    for page in 0..<free.pages where free.live.contains(page) != (page < reached.count && reached.contains(page)) {
      if free.live.contains(page) {
        problem(PageID(page), .leakedPage, "marked as used")
      } else {
        problem(PageID(page), .freePage, "not marked as used")
      }
    }
  }

  private mutating func problem(_ page: PageID, _ reason: CorruptionReason, _ detail: String = "") {
    guard report.problems.count < CheckReport.problemsMax else { return }
    report.problems.append(.init(page: page, reason: reason, detail: detail))
  }

  /// Marks pages as reached. Returns false if one was reached before, which also breaks cycles.
  private mutating func reach(_ first: PageID, count: Int) -> Bool {
    for page in Int(first)..<Int(first) + count {
      if reached.contains(page) {
        problem(PageID(page), .sharedPage)
        return false
      }
      reached.insert(page)
    }
    return true
  }

  private mutating func visit(_ id: PageID, tree: UInt8, _ expected: Expectation) {
    guard id != 0, id < source.limit else { return problem(id, .pageOutOfFile) }
    guard reach(id, count: 1) else { return }
    let page = source.address(id)
    let header = PageHeader(page)
    guard header.id == id else { return problem(id, .identity, "the header has page number \(header.id)") }
    guard header.kind == PageHeader.kind(level: expected.level) else {
      return problem(id, .kind, "type \(header.type) level \(header.level), expected level \(expected.level)")
    }
    guard header.checksum(pageSize: geometry.pageSize) == header.crc else { return problem(id, .checksum) }
    // The references in an older version lead to pages that have been freed or reused.
    guard header.crc == expected.checksum else {
      return problem(id, .stale, "the page found is from transaction \(header.transaction)")
    }
    if header.tree != tree { problem(id, .kind, "page of tree \(header.tree) in tree \(tree)") }
    if header.transaction > expected.transaction {
      problem(id, .transaction, "\(header.transaction) under \(expected.transaction)")
    }
    if expected.level == 0 { visitLeaf(page, id, tree, expected) } else { visitBranch(page, id, tree, expected) }
  }

  /// The prefix that follows from the fences.
  private func impliedPrefix(_ own: Int, _ expected: Expectation) -> Int {
    guard let low = expected.low, let high = expected.high else { return expected.treePrefix ?? own }
    let shared = low.withUnsafeBytes { low in high.withUnsafeBytes { commonPrefix(low, $0) } }
    return min(shared, geometry.prefixMax)
  }

  private func isInside(_ key: [UInt8], _ expected: Expectation) -> Bool {
    if let low = expected.low, Self.compare(key, low) < 0 { return false }
    if let high = expected.high, Self.compare(key, high) >= 0 { return false }
    return true
  }

  private static func compare(_ a: [UInt8], _ b: [UInt8]) -> Int {
    a.withUnsafeBytes { a in b.withUnsafeBytes { compareKeys(a, $0) } }
  }

  private mutating func visitLeaf(_ page: UnsafeRawPointer, _ id: PageID, _ tree: UInt8, _ expected: Expectation) {
    let pageSize = geometry.pageSize
    let known = report.problems.count
    let leaf = LeafPage(page)
    guard leaf.isWellFormed(pageSize: pageSize), leaf.header.upper >= leaf.lower, leaf.header.upper <= pageSize else {
      return problem(id, .bounds, "arrays")
    }
    if leaf.prefixLength != impliedPrefix(leaf.prefixLength, expected) {
      problem(id, .prefix, "\(leaf.prefixLength), fences say \(impliedPrefix(leaf.prefixLength, expected))")
    }
    let n = leaf.count
    if UInt64(n) != expected.live { problem(id, .count, "\(n) entries, parent says \(expected.live)") }
    var previous: [UInt8]?
    var recordBytes = 0
    for i in 0..<n {
      let record = leaf.recordOffset(i, count: n)
      guard leaf.isRecordInside(record, pageSize: pageSize), record >= leaf.header.upper,
        leaf.keyLength(i) <= geometry.storedKeyMax
      else {
        problem(id, .bounds, "record \(i)")
        continue
      }
      recordBytes += leaf.recordLength(record)
      let key = key(of: leaf, i)
      if let previous, Self.compare(previous, key) >= 0 { problem(id, .order, "entry \(i)") }
      if !isInside(key, expected) { problem(id, .fences, "entry \(i)") }
      if let run = leaf.overflow(at: record) {
        if run.born > leaf.header.transaction { problem(id, .transaction, "value of entry \(i)") }
        visitOverflow(run)
      }
      if key.count > geometry.keyMax { checkLong(leaf, i, key) }
      previous = key
    }
    if recordBytes + leaf.header.garbage != pageSize - leaf.header.upper {
      problem(id, .bounds, "\(recordBytes) record bytes and \(leaf.header.garbage) garbage after \(leaf.header.upper)")
    }
    if report.problems.count == known { checkEditable(page, id, tree, expected) }
    let last = report.trees.count - 1
    report.trees[last].entries += UInt64(n)
    report.trees[last].leafPages += 1
    report.trees[last].usedBytes += UInt64(leaf.lower + recordBytes)
  }

  /// Applies the checks that readers and writers make, so that no page that they would reject is reported as intact.
  private mutating func checkEditable(
    _ page: UnsafeRawPointer, _ id: PageID, _ tree: UInt8, _ expected: Expectation
  ) {
    func fault(_ low: UnsafeRawBufferPointer?, _ high: UnsafeRawBufferPointer?) -> CorruptionReason? {
      let place = ParentConstraints(
        checksum: expected.checksum, tree: tree, live: expected.live, newest: expected.transaction, low: low,
        high: high,
        prefix: 0...geometry.prefixMax)
      return geometry.fault(in: page, level: expected.level, under: place)
    }
    let reason =
      geometry.fault(in: page, level: expected.level)
      ?? (expected.low ?? []).withUnsafeBytes { low in
        (expected.high ?? []).withUnsafeBytes { high in
          fault(expected.low == nil ? nil : low, expected.high == nil ? nil : high)
        }
      }
    if let reason { problem(id, reason, "invalid page layout") }
  }

  /// Labels of long keys ascend as the keys do.
  private mutating func checkLong(_ leaf: LeafPage, _ i: Int, _ stored: [UInt8]) {
    let id = leaf.header.id
    guard let value = try? source.value(of: leaf, i), let (rest, _) = try? source.splitLong(value, leaf) else {
      return problem(id, .bounds, "long key of entry \(i)")
    }
    let key = stored[..<geometry.keyMax] + rest
    if !lastLong.isEmpty, !lastLong.lexicographicallyPrecedes(key) { problem(id, .order, "long key of entry \(i)") }
    lastLong = [UInt8](key)
  }

  private mutating func key(of leaf: LeafPage, _ i: Int) -> [UInt8] {
    buffer.withUnsafeMutableBytes { bytes in
      guard let base = bytes.baseAddress else { return [] }
      return [UInt8](UnsafeRawBufferPointer(start: base, count: leaf.copyKey(i, to: base)))
    }
  }

  private mutating func visitOverflow(_ run: OverflowReference) {
    guard let pages = try? run.checkedPages(shift: geometry.shift, limit: source.limit) else {
      return problem(run.first, .pageOutOfFile)
    }
    guard reach(run.first, count: pages) else { return }
    report.trees[report.trees.count - 1].overflowPages += UInt64(pages)
    source.willRead(run: run.first, pages: pages)
    if ValueChecksum.of(source.address(run.first), run.length) != run.checksum {
      problem(run.first, .checksum, "the value in pages \(run.first) to \(Int(run.first) + pages - 1)")
    }
  }

  private mutating func visitBranch(
    _ page: UnsafeRawPointer, _ id: PageID, _ tree: UInt8, _ expected: Expectation
  ) {
    let pageSize = geometry.pageSize
    let known = report.problems.count
    let branch = BranchPage(page)
    guard branch.isWellFormed(pageSize: pageSize), branch.tailsAreInside(pageSize: pageSize),
      branch.header.upper >= branch.lower, branch.header.upper + branch.header.garbage <= pageSize
    else { return problem(id, .bounds, "arrays") }
    if branch.prefixLength != impliedPrefix(branch.prefixLength, expected) {
      problem(id, .prefix, "\(branch.prefixLength), fences say \(impliedPrefix(branch.prefixLength, expected))")
    }
    if branch.totalCount != expected.live {
      problem(id, .count, "\(branch.totalCount) entries, parent says \(expected.live)")
    }
    for j in 0..<branch.count >> 4 where page.u64(headerSize + 8 * j) != branch.head(16 * j + 15, count: branch.count) {
      problem(id, .order, "sample \(j)")
    }
    if report.problems.count == known { checkEditable(page, id, tree, expected) }
    let last = report.trees.count - 1
    report.trees[last].branchPages += 1
    report.trees[last].usedBytes += UInt64(branch.lower + pageSize - branch.header.upper - branch.header.garbage)
    let contents = BranchContents(branch, keyBuffer: &buffer)
    var requested = 0
    for (i, child) in contents.children.enumerated() {
      source.willWalk(i..<branch.count + 1, of: branch, requested: &requested)
      var below = expected
      below.level -= 1
      below.low = i > 0 ? contents.separators[i - 1] : expected.low
      below.high = i < contents.separators.count ? contents.separators[i] : expected.high
      (below.checksum, below.live) = (child.checksum, child.live)
      below.transaction = branch.header.transaction
      below.treePrefix = expected.treePrefix ?? branch.prefixLength
      if let low = below.low, let high = below.high, Self.compare(low, high) >= 0 {
        problem(id, .order, "separator \(i)")
      }
      visit(child.id, tree: tree, below)
    }
  }
}

extension Database {
  /// Reads and verifies every page of the newest published state. Writers are blocked until the check finishes.
  ///
  /// Corruption is listed in the report. Throws `closed`, or `insideUpdate`.
  ///
  /// A reader of a shared database checks the trees of one snapshot. It does not block the writer, and cannot check or
  /// count free pages.
  public func check() throws(DatabaseError) -> CheckReport {
    try checkOutsideUpdate()
    if mode.follows { return try withPin { checkTrees(of: $0.snapshot, base: $0.base).report } }
    return try withRole { (writer) throws(DatabaseError) in
      if writer.isClosed { throw .closed }
      return checkWhole()
    }
  }

  /// No batch may be open.
  func checkWhole() -> CheckReport {
    var checker = checkTrees(of: writer.newest, base: store.base)
    checker.checkFreeSpace(space)
    return checker.report
  }

  private func checkTrees(of snapshot: SnapshotPointer, base: UnsafeRawPointer) -> TreeChecker {
    let meter = MissMeter(cache)
    defer { meter.free() }
    let source = PageSource(
      base: base, shift: geometry.shift, pageSize: geometry.pageSize, limit: snapshot.pointee.limit, verified: nil,
      scratch: nil, meter: meter)
    var checker = TreeChecker(
      source: source, geometry: geometry, transaction: snapshot.pointee.transaction.load(ordering: .relaxed))
    for i in 0..<snapshot.pointee.treeCount where snapshot.pointee.labels[i] != .none {
      checker.check(name: snapshot.pointee.labels[i].name, tree: UInt8(i), root: snapshot.pointee.roots[i])
    }
    return checker
  }
}
