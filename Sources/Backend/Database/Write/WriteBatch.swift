// A batch of edits, built in scratch memory and published atomically. The tree algorithms are in the extensions under
// Tree/.

import Synchronization

/// The edits of one `Database.write` call. One thread uses it, and only inside that call: afterwards its methods throw
/// `batchClosed`. Each method either completes its edit, or throws. It then leaves the batch's contents unchanged, or
/// sets `failure`.
///
/// No access to a field of this class or of `ScratchPages` calls code that uses the same field. The run-time
/// exclusivity checks, which took a tenth of a bulk load, are therefore disabled.
package final class WriteBatch {
  let geometry: PageGeometry
  let scratch: ScratchPages
  /// Not retained, which would cost several atomic operations for each page. The database outlives the open batch.
  @exclusivity(unchecked) private(set) unowned(unsafe) var allocator: Database!
  @exclusivity(unchecked) private var base: UnsafeRawPointer
  private let verified: VerifiedPages?
  private let meter: MissMeter
  @exclusivity(unchecked) private(set) var isOpen = false
  /// The snapshot that the open batch builds on. Unlike `Writer.newest`, it can be read without the writer lock.
  @exclusivity(unchecked) private(set) var origin: SnapshotPointer!
  @exclusivity(unchecked) private(set) var transaction: UInt64 = 0
  @exclusivity(unchecked) private(set) var limit: PageID = 0
  @exclusivity(unchecked) private(set) var words = UserWords(repeating: 0)
  /// An error that left an edit incomplete. The batch must then not be published.
  @exclusivity(unchecked) private(set) var failure: DatabaseError?
  /// Cheaper to test than `failure`.
  @exclusivity(unchecked) private(set) var hasFailed = false
  /// Counts the edits, including failed ones, which may also have moved entries.
  @exclusivity(unchecked) private(set) var edits: UInt64 = 0
  /// Whether there is anything to publish.
  @exclusivity(unchecked) private(set) var isChanged = false

  @exclusivity(unchecked) var catalog = TreeCatalog()
  @exclusivity(unchecked) private(set) var replaced = ReplacedPages()
  @exclusivity(unchecked) private(set) var spillBudget: SpillBudget
  private let initialBudget: SpillBudget
  @exclusivity(unchecked) private var sweep = SpillSweep()
  @exclusivity(unchecked) var descent = Descent()
  @exclusivity(unchecked) var expected = ExpectedLeaves()
  @exclusivity(unchecked) var cursorEdit = CursorEdit()
  @exclusivity(unchecked) var keyTypes = KeyTypeUses()
  @exclusivity(unchecked) var compression = BatchCompression()
  let buffers: EditBuffers

  @inline(__always) var path: UnsafeMutablePointer<PathStep> { descent.path }
  @inline(__always) var depth: Int { descent.depth }

  init(
    geometry: PageGeometry, base: UnsafeRawPointer, verified: VerifiedPages?, cache: PageCache?,
    options: DatabaseOptions
  ) {
    initialBudget =
      options.batchBytes.map { SpillBudget(dirtyBytes: $0, pageSize: geometry.pageSize) }
      ?? SpillBudget(bytes: options.requestedMode.isReadOnly ? 0 : options.updateMemory, pageSize: geometry.pageSize)
    spillBudget = initialBudget
    self.verified = verified
    meter = MissMeter(cache)
    self.geometry = geometry
    self.base = base
    scratch = ScratchPages(
      pageSize: geometry.pageSize, usesHugePages: options.hugePages && HugePages.processSetting != .never)
    buffers = EditBuffers(pageSize: geometry.pageSize)
  }

  /// A separate step, so that `Database.batch` can be a constant. Each use of a variable would retain the batch.
  func attach(to allocator: Database) { self.allocator = allocator }

  deinit {
    descent.free()
    buffers.free()
    meter.free()
  }

  // MARK: Lifecycle

  func open(after snapshot: SnapshotPointer, base: UnsafeRawPointer, names: [String]) {
    origin = snapshot
    transaction = snapshot.pointee.transaction.load(ordering: .relaxed) + 1
    raiseLimit(to: snapshot.pointee.limit, base: base)
    catalog.open(after: snapshot, names: names)
    words = snapshot.pointee.words
    isOpen = true
    isChanged = false
    if hasFailed { (failure, hasFailed) = (nil, false) }
    descent.forgetInsert()
    descent.forgetPositions()
  }

  /// Undoes the batch's page replacements, because it will not be published.
  func abandon() {
    keep(from: 0)
    catalog.abandon()
  }

  func close(isPublished: Bool) {
    isOpen = false
    descent.forgetPositions()
    replaced.removeAll()
    keyTypes.reset()
    compression.trim()
    spillBudget = initialBudget
    scratch.reset(isPublished: isPublished)
  }

  /// The file has grown and may have been remapped. Pointers into the old mapping stay valid until the batch closes.
  func raiseLimit(to limit: PageID, base: UnsafeRawPointer) {
    // Reads from the first page of a spill in flight on take the slow path, which looks in memory first.
    self.limit = min(limit, scratch.spillRange.lowerBound)
    self.base = base
    scratch.fileLimit = limit
  }

  // MARK: Large batches

  /// Spills some dirty pages if they exceed their budget. A batch that may grow large calls this between edits. A result
  /// of true invalidates all earlier reads of the batch, in every tree.
  ///
  /// A failed spill fails the batch. The exception is a full disk after an edit that only deleted: deletions must work
  /// then, and later ones may free the pages that found no space.
  @discardableResult @inline(__always)
  package func spillIfNeeded(isDeletion: Bool = false) throws(DatabaseError) -> Bool {
    guard isOpen else { throw .batchClosed }
    guard _slowPath(isOverBudget) else { return false }
    try spill(isDeletion: isDeletion)
    return true
  }

  @inline(__always) private var isOverBudget: Bool {
    spillBudget.isExceeded(treePages: scratch.liveCount, valuePages: scratch.overflowPages)
  }

  /// Overrides `DatabaseOptions.updateMemory` until the batch closes.
  func setMemory(bytes: Int?) {
    spillBudget.resize(to: bytes.map { SpillBudget(bytes: $0, pageSize: geometry.pageSize) } ?? initialBudget)
  }

  @inline(never) private func spill(isDeletion: Bool) throws(DatabaseError) {
    try beginEdit()
    descent.forgetInsert()
    descent.forgetPositions()
    do throws(DatabaseError) {
      try allocator.finishSpill()
      if spillBudget.grow(treePages: scratch.liveCount), !isOverBudget { return }
      let (treePages, valuePages) = (spillBudget.excess(treePages: scratch.liveCount), scratch.overflowPages)
      try allocator.spill(treePages: treePages)
      // One huge value must leave memory before the next is copied in.
      if spillBudget.mustAwait(treePages: treePages, valuePages: valuePages) { try allocator.finishSpill() }
    } catch {
      guard isDeletion, case .noSpace = error else {
        fail(error)
        throw error
      }
      spillBudget.noteFullDisk(pages: scratch.pages)
    }
  }

  /// Rejects an edit of a failed batch, and makes open `UpdateCursor`s seek again.
  @inline(__always) func beginEdit() throws(DatabaseError) {
    if _slowPath(hasFailed) { try throwFailure() }
    edits &+= 1
  }

  @inline(never) func throwFailure() throws(DatabaseError) { if let failure { throw failure } }

  func takeFreedSpills() -> [FreedPage] { replaced.takeSpilled() }

  /// Counts the dirty lasting pages of an append-only tree, and notes them for `ScratchPages.assign`.
  func findLastingPages(of tree: TreeID) -> Int {
    Int(tree.raw) < catalog.roots.count ? scratch.findLasting(under: catalog.roots[Int(tree.raw)].page) : 0
  }

  /// Chooses a dirty page for each number, seals it, and calls `body` with it. The first numbers go to the `lasting`
  /// pages, which are the best to spill, because no edit will need them again.
  func sealPart(
    numbers: [PageID], lasting: (tree: TreeID, count: Int)?, body: (PageID, UnsafeMutableRawPointer) -> Void
  ) {
    if let lasting {
      // A sweep from the start of the tree reaches the path to the last entry last.
      var own = SpillSweep(tree: Int(lasting.tree.raw))
      own.seal(numbers[..<lasting.count], scratch, &catalog)
    }
    sweep.seal(numbers[...], scratch, &catalog)
    scratch.forEachSpilled(body)
  }

  /// Hands the sealed pages over to `spillWrite`. The file has `limit` pages.
  func beginSpill(_ spillWrite: SpillWrite, limit: PageID, base: UnsafeRawPointer) {
    spillBudget.noteSpill()
    scratch.beginSpill(spillWrite)
    // Force publication even if no entry has changed, because the spilled pages must become live or free.
    changed()
    raiseLimit(to: limit, base: base)
  }

  func endSpill() {
    scratch.endSpill()
    limit = scratch.fileLimit
  }

  // MARK: User words

  package func word(_ i: Int) -> UInt64 { words[i] }

  package func setWord(_ i: Int, _ value: UInt64) {
    guard words[i] != value else { return }
    words[i] = value
    isChanged = true
  }

  // MARK: Reading the batch's own writes

  /// The tree with the batch's edits. Any edit invalidates the view.
  package func view(_ tree: TreeID) throws(DatabaseError) -> TreeView {
    try checkOpen(tree)
    return TreeView(source: source, root: catalog.roots[Int(tree.raw)])
  }

  @inline(__always) func checkOpen(_ tree: TreeID) throws(DatabaseError) {
    guard isOpen else { throw .batchClosed }
    guard Int(tree.raw) < catalog.roots.count else { throw .noSuchTree("#\(tree.raw)") }
  }

  var source: PageSource {
    PageSource(
      base: base, shift: geometry.shift, pageSize: geometry.pageSize, limit: limit, verified: verified,
      scratch: Unmanaged.passUnretained(scratch), meter: meter)
  }

  /// The value of `key`, valid until the next edit.
  package func get(
    _ tree: TreeID, _ key: UnsafeRawBufferPointer
  ) throws(DatabaseError) -> UnsafeRawBufferPointer? {
    try view(tree).get(key)
  }

  /// The number of entries in a tree.
  package func count(_ tree: TreeID) -> UInt64 {
    Int(tree.raw) < catalog.roots.count ? catalog.roots[Int(tree.raw)].live : 0
  }

  /// Any edit invalidates the cursor.
  package func cursor(_ tree: TreeID) throws(DatabaseError) -> Cursor { try view(tree).cursor() }

  // MARK: Pages

  /// Requires `reservePages`.
  func newPage(tree: TreeID, level: Int) -> (id: PageID, page: UnsafeMutableRawPointer) {
    let id = scratch.allocate()
    let page = scratch[id]
    MutablePageHeader(page).format(
      id: id, transaction: transaction, level: level, tree: tree.raw, pageSize: geometry.pageSize)
    return (id, page)
  }

  /// Empties a scratch page for rewriting.
  func reformat(_ page: UnsafeMutableRawPointer) {
    let header = PageHeader(UnsafeRawPointer(page))
    MutablePageHeader(page).format(
      id: header.id, transaction: transaction, level: header.level, tree: header.tree, pageSize: geometry.pageSize)
  }

  /// Marks pages of the file as replaced. Returns false, and changes nothing, if one of them is not in use. `born`: the
  /// transaction that wrote them. Without it, the first page must have a header.
  func retire(_ first: PageID, count: Int, born: UInt64? = nil) -> Bool {
    let isOwn = spillBudget.hasSpilled && allocator.isHeld(first)
    guard allocator.retire(first, count: count) else { return false }
    if isOwn { spillBudget.noteReturn() }
    let born = isOwn ? transaction : min(born ?? PageHeader(source.address(first)).transaction, transaction - 1)
    replaced.append(FreedPage(first: first, count: UInt32(count), born: born, freed: transaction))
    return true
  }

  /// Undoes the replacements from index `mark` of `replaced.runs` on.
  func keep(from mark: Int) {
    while let page = replaced.popLast(above: mark) {
      allocator.revive(page.first, count: Int(page.count), isHeld: page.born == transaction)
    }
  }

  func changed() { isChanged = true }
  func fail(_ error: DatabaseError) { (failure, hasFailed) = (failure ?? error, true) }

  /// Counts an edit, so that open `UpdateCursor`s seek again, and returns the batch.
  var edited: WriteBatch {
    edits &+= 1
    return self
  }

  func isLive(_ id: PageID) -> Bool { allocator.isLive(id) }

  /// Whether the page has been verified in full or written since the open. Its checksum is then a sufficient check.
  func isVerified(_ id: PageID) -> Bool { verified?.contains(id) ?? false }

  /// The highest valid transaction of a page in the file. A page that has been neither written nor verified since the
  /// file was opened cannot be newer than that open.
  func newest(_ id: PageID) -> UInt64 {
    if let verified, !verified.contains(id) { verified.newest } else { transaction }
  }
}
