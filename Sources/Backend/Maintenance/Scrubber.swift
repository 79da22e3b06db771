// The scrub reads a database from disk, page by page, to find corruption before a request needs the page.
//
// There are no false positives. Each step pins a snapshot and checks only its pages. Those were written in full before
// the snapshot was published, and are neither modified nor reused while it is pinned (see `Reclaimer`). A page that may
// not be on disk yet is checked in the page cache, and compared with the disk later (`ScrubReader`).
//
// Nothing is pinned between steps: the next one continues after the last key, in the newest snapshot. A page written in
// a range that the scrub has passed is checked by the next pass.
//
// A step reads up to 64 leaves of one branch, in file order, and their overflow values. The meta and bitmap pages
// follow the last tree (`Scrubber+Checkpoints`).

import Glibc

/// Used by one thread.
package final class Scrubber {
  package struct Damage: Sendable, Equatable {
    package var page: UInt32
    package var reason: CorruptionReason
    /// What it belongs to: "tree pods", "meta", "bitmap" or "recent writes".
    package var place: String
    /// The I/O error, if the page could not be read.
    package var error: String?
  }

  /// The result of one step.
  package struct Step: Sendable {
    package var pages: UInt64 = 0
    package var bytes: UInt64 = 0
    package var damage: [Damage] = []
    /// Whether this step completed a pass over the whole database.
    package var endsPass = false
  }

  /// Bounds on the leaves and bytes of a step, and so on the duration of its pin.
  private static let leavesMax = 64
  private static let leavesBetweenPauses = 4
  private static let stepBytes: UInt64 = 4 << 20

  let database: Database
  let source: ScrubReader
  let geometry: PageGeometry
  private let reader: ReaderHandle
  private var view: SnapshotView
  /// Where the next step begins: a tree, and the first key it looks at; empty for the tree's start.
  private var tree = 0
  private var key: [UInt8] = []
  /// After the trees: the next group of bitmap pages, and the number of groups in a step.
  var group = 0
  var groupsMax = 16
  var step = Step()
  /// Called several times in a step, so that the caller can give up the CPU.
  package var pause: () -> Void = {}
  /// The buffer for the current tree page.
  private let page: UnsafeMutableRawPointer

  package init(_ database: Database) throws(DatabaseError) {
    self.database = database
    geometry = database.geometry
    source = try ScrubReader(database)
    reader = try database.makeReader()
    view = reader.pin()
    reader.unpin()
    page = .allocate(byteCount: geometry.pageSize, alignment: 64)
  }

  deinit {
    reader.free()
    page.deallocate()
  }

  /// False if the file system does not support direct reads.
  package var isDirect: Bool { source.isDirect }

  /// Checks about 256 KiB of pages, or more if values are large.
  package func next() -> Step {
    step = Step()
    if !stepThroughTrees() {
      step.endsPass = !stepThroughCheckpoints()
      if step.endsPass { (tree, key, group) = (0, [], 0) }
    }
    return step
  }

  /// Whether pages have been checked in the page cache only.
  package var hasDeferred: Bool { source.hasDeferred }

  /// Compares some of those pages with the disk. Nil if none is left, or all wait for a checkpoint.
  package func nextDeferred() -> Step? {
    let taken = source.takeDeferred(checkpoints: database.noted.withLock { $0.checkpoints })
    guard let first = taken.first else { return nil }
    step = Step()
    view = reader.pin()
    defer { reader.unpin() }
    // The file may have shrunk.
    let pages = taken.filter { $0 < view.snapshot.pointee.limit }
    guard let last = pages.last else { return step }
    step.bytes = UInt64(last - first + 1) << geometry.shift
    for page in pages where problem(ofDeferred: page, in: first...last) != nil {
      guard let problem = problem(ofDeferred: page, in: page...page), database.isInUse(page) else { continue }
      step.damage.append(Damage(page: UInt32(page), reason: .checksum, place: "recent writes", error: problem.error))
    }
    return step
  }

  private func problem(ofDeferred page: Int, in window: ClosedRange<Int>) -> Problem? {
    do { return try source.differs(page, in: window) ? (.checksum, nil) : nil } catch {
      return (nil, error.description)
    }
  }

  /// Returns false if no tree is left.
  private func stepThroughTrees() -> Bool {
    view = reader.pin()
    defer { reader.unpin() }
    if mutant(.scrubsWithoutPin) { reader.unpin() }
    // Data read under an earlier pin may be stale.
    source.forget()
    guard tree < view.treeCount else { return false }
    let root = view.snapshot.pointee.roots[tree]
    if root.page == 0 {
      nextTree()
    } else if root.level == 0 {
      if let leaf = fetch(root.page, level: 0, parent: (view.transaction, root.checksum)) {
        checkValues(LeafPage(leaf))
      }
      nextTree()
    } else {
      descend(root)
    }
    return true
  }

  private func nextTree() {
    tree += 1
    key = []
  }

  // MARK: Descent

  /// Descends to the parent of the next leaves, and scans them.
  private func descend(_ root: TreeRoot) {
    var id = root.page
    var level = Int(root.level)
    var parent: Parent = (view.transaction, root.checksum)
    // The first key after this subtree, or empty if it is the last.
    var end: [UInt8] = []
    while true {
      guard let found = fetch(id, level: level, parent: parent) else {
        // Skip the subtree of a corrupt branch.
        return resume(from: end)
      }
      let branch = BranchPage(found)
      if level == root.level, isAfterLast(branch) { return nextTree() }
      let index = childIndex(branch)
      if level == 1 { return scan(branch, from: index, end: end) }
      if index < branch.count { end = separator(branch, index) }
      parent = (branch.header.transaction, branch.checksum(index))
      id = branch.child(index)
      level -= 1
    }
  }

  private func resume(from end: [UInt8]) {
    if end.isEmpty { nextTree() } else { key = end }
  }

  /// Whether `key` is after all keys of the tree. `key` comes from an earlier snapshot, so it may lack the tree's
  /// prefix. If it sorts before that prefix, this resets it to the tree's start.
  private func isAfterLast(_ root: BranchPage) -> Bool {
    let prefix = UnsafeRawBufferPointer(start: root.prefix, count: root.prefixLength)
    let order = key.withUnsafeBytes { compareToPrefix($0, prefix) }
    if order < 0 { key = [] }
    return order > 0
  }

  private func childIndex(_ branch: BranchPage) -> Int {
    guard !key.isEmpty, branch.prefixLength <= key.count else { return 0 }
    return key.withUnsafeBytes { key in
      key.baseAddress.map { branch.childIndex($0, key.count, pageSize: geometry.pageSize) } ?? 0
    }
  }

  private func separator(_ branch: BranchPage, _ i: Int) -> [UInt8] {
    [UInt8](unsafeUninitializedCapacity: 2 * geometry.pageSize + 8) { out, count in
      count = out.baseAddress.map { branch.copySeparator(i, to: UnsafeMutableRawPointer($0)) } ?? 0
    }
  }

  // MARK: Leaves

  private func scan(_ branch: BranchPage, from first: Int, end: [UInt8]) {
    let last = min(branch.count, first + Self.leavesMax - 1)
    let transaction = branch.header.transaction
    // Copy what is needed of the branch, because the leaves overwrite the page buffer.
    let children = (first...last).map { i in
      (id: branch.child(i), checksum: branch.checksum(i), behind: i < branch.count ? separator(branch, i) : end)
    }
    var leaves: [PageID: [UInt8]] = [:]
    let inOrder = children.sorted { $0.id < $1.id }
    let ids = inOrder.map(\.id)
    for (i, id) in ids.enumerated() {
      if i % Self.leavesBetweenPauses == 0, i > 0 { pause() }
      readAhead(ids[i...])
      guard let leaf = fetch(id, level: 0, parent: (transaction, inOrder[i].checksum)) else { continue }
      // Most leaves have no overflow values.
      if hasOverflow(LeafPage(leaf)) {
        leaves[id] = [UInt8](UnsafeRawBufferPointer(start: leaf, count: geometry.pageSize))
      }
    }
    for child in children {
      if let leaf = leaves[child.id] {
        leaf.withUnsafeBytes { bytes in if let start = bytes.baseAddress { checkValues(LeafPage(start)) } }
      }
      resume(from: child.behind)
      if step.bytes >= Self.stepBytes { return }
    }
  }

  /// Reads nearby pages with one call. If it fails, the reads of the single pages report the error.
  private func readAhead(_ ids: ArraySlice<PageID>) {
    guard let first = ids.first, var last = ids.first else { return }
    let pagesMax = DirectReader.readMax >> Int(geometry.shift)
    for id in ids.dropFirst() {
      guard id < view.snapshot.pointee.limit, Int(id - last) <= 4, Int(id - first) < pagesMax else { break }
      last = id
    }
    guard first != 0, last > first, last < view.snapshot.pointee.limit else { return }
    source.readAhead(offset: UInt64(first) << geometry.shift, count: Int(last - first + 1) << Int(geometry.shift))
  }

  private func hasOverflow(_ leaf: LeafPage) -> Bool {
    (0..<leaf.count).contains { leaf.isOverflow(leaf.recordOffset($0, count: leaf.count)) }
  }

  /// Checks the overflow values of an intact leaf against their checksums.
  private func checkValues(_ leaf: LeafPage) {
    for i in 0..<leaf.count {
      let record = leaf.recordOffset(i, count: leaf.count)
      guard let run = leaf.overflow(at: record) else { continue }
      guard let problem = problem(of: run) else { continue }
      source.forget()
      if let again = self.problem(of: run) {
        report(run.first, again.reason ?? problem.reason ?? .checksum, again.error)
      }
    }
  }

  // MARK: Reading

  typealias Problem = (reason: CorruptionReason?, error: String?)
  /// The transaction of a page's parent, and the checksum that it has for the page.
  private typealias Parent = (transaction: UInt64, checksum: UInt32)

  private func report(_ id: PageID, _ reason: CorruptionReason, _ error: String?) {
    let names = view.treeNames
    let place = "tree \(tree < names.count ? names[tree] : "")"
    step.damage.append(Damage(page: id, reason: reason, place: place, error: error))
  }

  /// Reads a tree page from disk into the page buffer and verifies it. Reports it and returns nil if it is corrupt.
  private func fetch(_ id: PageID, level: Int, parent: Parent) -> UnsafeRawPointer? {
    guard let problem = problem(of: id, level: level, parent: parent) else { return UnsafeRawPointer(page) }
    // Read again, so that a transient failure is not reported.
    source.forget()
    guard let again = self.problem(of: id, level: level, parent: parent) else { return UnsafeRawPointer(page) }
    report(id, again.reason ?? problem.reason ?? .checksum, again.error)
    return nil
  }

  private func problem(of id: PageID, level: Int, parent: Parent) -> Problem? {
    guard id != 0, id < view.snapshot.pointee.limit else { return (.pageOutOfFile, nil) }
    do throws(DatabaseError) {
      let bytes = try source.read(offset: UInt64(id) << geometry.shift, count: geometry.pageSize)
      page.copyMemory(from: bytes.baseAddress.unsafelyUnwrapped, byteCount: geometry.pageSize)
    } catch {
      return (nil, error.description)
    }
    step.pages += 1
    step.bytes += UInt64(geometry.pageSize)
    let header = PageHeader(UnsafeRawPointer(page))
    let checksum = mutant(.scrubsStalePages) ? header.crc : parent.checksum
    if let reason = geometry.fault(in: header.page, id: id, level: level, checksum: checksum) { return (reason, nil) }
    guard Int(header.tree) == tree else { return (.kind, nil) }
    return header.transaction <= parent.transaction ? nil : (.transaction, nil)
  }

  private func problem(of run: OverflowReference) -> Problem? {
    do throws(DatabaseError) {
      step.pages += UInt64(try run.checkedPages(shift: geometry.shift, limit: view.snapshot.pointee.limit))
      try run.verify(shift: geometry.shift) { (offset, count) throws(DatabaseError) in
        step.bytes += UInt64(count)
        return try source.read(offset: offset, count: count)
      }
      return nil
    } catch {
      guard case .corrupt(_, let reason) = error else { return (nil, error.description) }
      return (reason, nil)
    }
  }
}

extension Database {
  fileprivate func isInUse(_ page: Int) -> Bool {
    withWriter { page < $0.published.pages && ($0.published.isLive(page) || $0.published.layout.isReserved(page)) }
  }
}
