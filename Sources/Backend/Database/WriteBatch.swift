// A batch of edits: built in scratch memory, published at once or not at all. How trees change is in the extensions of
// this type under Tree/.

import CNeedletail
import Glibc
import Synchronization

/// The edits of one `Database.write` call. Used by one thread, and only inside that call: kept longer, its methods
/// throw `batchClosed`. Every method either does the whole edit or throws and changes nothing a reader of the batch
/// can see.
///
/// Its state and that of `ScratchPages` is used by one thread, and no access to a part of it calls what uses that part: so
/// exclusive access need not be noted at run time, which took a tenth of a bulk load.
package final class WriteBatch {
  struct PathStep {
    var page: UnsafeMutableRawPointer
    var index: Int
  }

  let geometry: PageGeometry
  let scratch: ScratchPages
  /// Not counted, which would cost each page several atomic steps: it is used only while the batch is open, within a call of its.
  private unowned(unsafe) let allocator: Database
  @exclusivity(unchecked) private var base: UnsafeRawPointer
  private let verified: VerifiedPages?
  @exclusivity(unchecked) private(set) var isOpen = false
  @exclusivity(unchecked) private(set) var transaction: UInt64 = 0
  @exclusivity(unchecked) private(set) var limit: PageID = 0
  @exclusivity(unchecked) var roots: [TreeRoot] = []
  @exclusivity(unchecked) private(set) var names: [String] = []
  /// Whether `names` is not what the batch began with.
  @exclusivity(unchecked) private(set) var hasNewNames = false
  @exclusivity(unchecked) private(set) var words = UserWords(repeating: 0)
  /// Published pages that the batch replaced; `freed` is this batch's transaction.
  @exclusivity(unchecked) private(set) var freed: [FreedPage] = []
  @exclusivity(unchecked) private(set) var freedPages = 0
  /// Places of `freed` before this one have been looked at by `takeFreedOwn`.
  @exclusivity(unchecked) private var foreignFreed = 0
  @exclusivity(unchecked) private(set) var hasSpilled = false
  /// Pages in memory beyond which `relieve` spills.
  private let pagesMax: Int
  /// Pages that `edit` keeps in memory beyond `pagesMax`, because the file had no room for them.
  @exclusivity(unchecked) private var unplacedPages = 0
  /// Format that the edits need.
  @exclusivity(unchecked) private(set) var version = FormatVersion.first
  /// What left an edit half done: nothing of the batch may be published.
  @exclusivity(unchecked) private(set) var failure: DatabaseError?
  /// Edits begun, also those that failed: either may have moved entries.
  @exclusivity(unchecked) private(set) var edits: UInt64 = 0
  /// Moves on when a tree loses its place, which others may get: it is dropped, or the batch that made it comes to nothing.
  /// Begins anywhere, so that what was found in another database is looked up by name.
  @exclusivity(unchecked) var placesGiven = UInt64.random(in: 0...(.max / 2))
  /// Whether the batch has made a tree that may have been found by name.
  @exclusivity(unchecked) var givesPlaces = false
  /// Anything to publish?
  @exclusivity(unchecked) private(set) var isChanged = false

  /// The branches from the root to the leaf of the last descent, all of them scratch pages.
  let path: UnsafeMutablePointer<PathStep>
  @exclusivity(unchecked) var depth = 0
  /// Room for two pages, and for keys with 8 bytes more than the longest.
  let pageBuffer: UnsafeMutableRawPointer
  let siblingBuffer: UnsafeMutableRawPointer
  let separatorBuffer: UnsafeMutableRawPointer
  let fenceBuffer: UnsafeMutableRawPointer
  let entryBuffer: UnsafeMutableRawPointer
  /// For the fences of a page that is taken up.
  let lowBuffer: UnsafeMutableRawPointer
  let highBuffer: UnsafeMutableRawPointer
  /// The leaf and index of the last insertion: a run of ascending keys in the middle of a tree splits like an append.
  @exclusivity(unchecked) var lastInsert: (leaf: PageID, index: Int) = (0, -1)
  /// Moves on whenever `path` and the pages along it may change.
  @exclusivity(unchecked) var descents: UInt64 = 0
  @exclusivity(unchecked) var expected = ExpectedLeaves()
  /// Where `append` goes on, and the branches above that.
  let appendPath = UnsafeMutablePointer<PathStep>.allocate(capacity: depthLimit)
  @exclusivity(unchecked) var appendPosition: AppendPosition?

  init(
    geometry: PageGeometry, allocator: Database, base: UnsafeRawPointer, verified: VerifiedPages?,
    bytesMax: Int
  ) {
    pagesMax = bytesMax / geometry.pageSize
    self.verified = verified
    self.geometry = geometry
    self.allocator = allocator
    self.base = base
    scratch = ScratchPages(pageSize: geometry.pageSize)
    path = .allocate(capacity: depthLimit)
    pageBuffer = .allocate(byteCount: geometry.pageSize, alignment: 64)
    siblingBuffer = .allocate(byteCount: geometry.pageSize, alignment: 64)
    separatorBuffer = .allocate(byteCount: geometry.pageSize + 8, alignment: 64)
    fenceBuffer = .allocate(byteCount: geometry.pageSize + 8, alignment: 64)
    entryBuffer = .allocate(byteCount: geometry.pageSize + 8, alignment: 64)
    lowBuffer = .allocate(byteCount: geometry.pageSize + 8, alignment: 64)
    highBuffer = .allocate(byteCount: geometry.pageSize + 8, alignment: 64)
  }

  deinit {
    path.deallocate()
    appendPath.deallocate()
    pageBuffer.deallocate()
    siblingBuffer.deallocate()
    separatorBuffer.deallocate()
    fenceBuffer.deallocate()
    entryBuffer.deallocate()
    lowBuffer.deallocate()
    highBuffer.deallocate()
  }

  // MARK: Life of a batch

  func open(after snapshot: SnapshotPointer, base: UnsafeRawPointer, names: [String]) {
    transaction = snapshot.pointee.transaction.load(ordering: .relaxed) + 1
    raiseLimit(to: snapshot.pointee.limit, base: base)
    if roots.count != snapshot.pointee.treeCount { roots = snapshot.pointee.rootList }
    roots.withUnsafeMutableBufferPointer { roots in for i in roots.indices { roots[i] = snapshot.pointee.roots[i] } }
    self.names = names
    words = snapshot.pointee.words
    hasNewNames = false
    givesPlaces = false
    isOpen = true
    isChanged = false
    version = FormatVersion.first
    failure = nil
    lastInsert = (0, -1)
    forgetPositions()
  }

  /// Pages have gone otherwise than by a descent.
  func forgetPositions() {
    appendPosition = nil
    descents &+= 1
  }

  /// Nothing is replaced: the batch is not published.
  func abandon() {
    keep(from: 0)
    if givesPlaces, !mutant(.placesKeptByAbandoned) { placesGiven &+= 1 }
  }

  func close(isPublished: Bool) {
    isOpen = false
    forgetPositions()
    freed.removeAll(keepingCapacity: freed.count <= Self.keptFreedMax)
    freedPages = 0
    foreignFreed = 0
    hasSpilled = false
    unplacedPages = 0
    scratch.reset(isPublished: isPublished)
  }

  /// Places of `freed` that memory is kept for between batches.
  private static let keptFreedMax = 1 << 16

  /// The file grew while the batch was open, and may have moved. What the batch has at hand stays where it is until it closes.
  func raiseLimit(to limit: PageID, base: UnsafeRawPointer) {
    self.limit = limit
    self.base = base
    scratch.fileLimit = limit
  }

  // MARK: Large batches

  /// To be called between the edits of a batch that may grow large: what it has in memory beyond a bound goes to its place in
  /// the file, where nothing refers to it before the batch is published. True where that has happened: then whatever the batch
  /// gave to read is void, as after an edit, whichever tree it is of.
  @discardableResult package func relieve() throws(DatabaseError) -> Bool {
    guard isOpen else { throw .batchClosed }
    guard scratch.pages > pagesMax else { return false }
    if let failure { throw failure }
    do throws(DatabaseError) { try allocator.spill() } catch {
      fail(error)
      throw error
    }
    return true
  }

  /// Runs one edit for an embedding program, and then spills if the batch has outgrown its memory.
  ///
  /// The spill comes last, so the edit's arguments may point into the batch's own pages. The result must not. If the
  /// spill fails, so does the batch.
  @inline(__always) package func edit<R>(
    isDeletion: Bool = false, _ body: () throws(DatabaseError) -> R
  ) throws(DatabaseError) -> R {
    if let failure { throw failure }
    edits &+= 1
    let result = try body()
    try spillIfLarge(isDeletion: isDeletion)
    return result
  }

  /// The second half of `edit`, for a call that only sometimes edits.
  @inline(__always) func spillIfLarge(isDeletion: Bool = false) throws(DatabaseError) {
    if _slowPath(scratch.pages > pagesMax + unplacedPages) { try spillAfterEdit(isDeletion: isDeletion) }
  }

  @inline(never) private func spillAfterEdit(isDeletion: Bool) throws(DatabaseError) {
    if let failure { throw failure }
    edits &+= 1
    let pages = scratch.pages
    do throws(DatabaseError) {
      try allocator.spill()
      unplacedPages = 0
      // A very large value must leave memory before the next one is copied in.
      if pages > pagesMax + pagesMax / 2 { try scratch.awaitFlight() }
    } catch {
      // Deletions must work on a full disk, and later ones may free the pages that found no room.
      guard isDeletion, case .noSpace = error else {
        fail(error)
        throw error
      }
      unplacedPages = pages
    }
  }

  /// Replaced pages that the batch itself had spilled: nobody else has ever seen them.
  func takeFreedOwn() -> [FreedPage] {
    let new = freed[foreignFreed...]
    let own = new.filter { $0.born == transaction }
    if !own.isEmpty { freed.replaceSubrange(foreignFreed..., with: new.filter { $0.born < transaction }) }
    freedPages -= own.reduce(0) { $0 + Int($1.count) }
    foreignFreed = freed.count
    return own
  }

  /// After the scratch pages were sealed.
  func numberRoots() {
    for i in roots.indices where roots[i].page & dirtyBit != 0 {
      roots[i].page = scratch.numberAfterSeal(roots[i].page)
    }
  }

  /// All that was in memory is on its way to the file, which has `limit` pages. From the first of those on, pages are
  /// looked for in memory.
  func depart(_ flight: PageFlight, limit: PageID, base: UnsafeRawPointer) {
    numberRoots()
    hasSpilled = true
    scratch.depart(flight)
    // What is in the file must become live, or free.
    changed()
    lastInsert = (0, -1)
    forgetPositions()
    raiseLimit(to: limit, base: base)
    self.limit = PageID(min(UInt64(limit), flight.firstOffset >> geometry.shift))
  }

  // MARK: Trees and words

  package func tree(named name: String) -> TreeID? {
    guard !name.isEmpty else { return nil }
    return names.prefix(namedTreesMax).firstIndex { isSameName($0, name) }.map { TreeID(UInt8($0)) }
  }

  /// The tree of that name, created empty where there is none.
  package func openTree(_ name: String) throws(DatabaseError) -> TreeID {
    guard isOpen else { throw .batchClosed }
    if let tree = tree(named: name) { return tree }
    guard Meta.isValidName(name) else { throw .treeName(name) }
    guard hasRoom(for: name) else { throw .treesFull(maximum: namedTreesMax) }
    let place = names.prefix(namedTreesMax).firstIndex(of: "") ?? names.count
    setName(name, place)
    return TreeID(UInt8(place))
  }

  /// Whether a new tree can have a root of its own. The meta page takes short names, and no two that Unicode takes for the same.
  func hasRoom(for name: String) -> Bool {
    let own = names.prefix(namedTreesMax)
    return Meta.isValidName(name) && !own.contains(name) && (own.count < namedTreesMax || own.contains(""))
  }

  /// The tree that those share for whom there is no room.
  func openSharedTree() -> TreeID {
    while names.count < namedTreesMax { setName("", names.count) }
    if names.count == namedTreesMax { setName("(more trees)", namedTreesMax) }
    return sharedTree
  }

  var hasSharedTree: Bool { names.count > namedTreesMax }

  /// Makes the trees of another database in a new one, with the numbers that they have there.
  package func makeTrees(_ names: [String]) throws(DatabaseError) -> [TreeID] {
    guard isOpen, self.names.isEmpty else { throw .batchClosed }
    guard names.count <= treesMax else { throw .treesFull(maximum: treesMax) }
    for (i, name) in names.enumerated() { setName(name, i) }
    return names.indices.map { TreeID(UInt8($0)) }
  }

  private func setName(_ name: String, _ place: Int) {
    if place == names.count {
      names.append(name)
      roots.append(.empty)
    } else {
      names[place] = name
    }
    hasNewNames = true
    if name.isEmpty || place == namedTreesMax { needs(version: FormatVersion.freeNames) }
    changed()
  }

  /// Removes a tree with all that is in it; false where there is none of that name. Another may get its number.
  package func dropTree(named name: String) throws(DatabaseError) -> Bool {
    guard isOpen else { throw .batchClosed }
    guard let tree = tree(named: name) else { return false }
    _ = try delete(tree, from: nil, to: nil)
    if Int(tree.raw) == names.count - 1 {
      names.removeLast()
      hasNewNames = true
      roots.removeLast()
      changed()
    } else {
      setName("", Int(tree.raw))
    }
    return true
  }

  /// Removes all entries of all trees.
  package func emptyTrees() throws(DatabaseError) {
    for place in roots.indices { _ = try delete(TreeID(UInt8(place)), from: nil, to: nil) }
  }

  package func word(_ i: Int) -> UInt64 { words[i] }

  package func setWord(_ i: Int, _ value: UInt64) {
    guard words[i] != value else { return }
    words[i] = value
    isChanged = true
  }

  // MARK: Reading its own writes

  /// The tree as the batch left it; any edit makes it invalid.
  package func view(_ tree: TreeID) throws(DatabaseError) -> TreeView {
    try checkOpen(tree)
    return TreeView(source: source, root: roots[Int(tree.raw)])
  }

  @inline(__always) func checkOpen(_ tree: TreeID) throws(DatabaseError) {
    guard isOpen else { throw .batchClosed }
    guard Int(tree.raw) < roots.count else { throw .noSuchTree("#\(tree.raw)") }
  }

  var source: PageSource {
    PageSource(
      base: base, shift: geometry.shift, pageSize: geometry.pageSize, limit: limit, verified: verified,
      scratch: Unmanaged.passUnretained(scratch))
  }

  /// The value of `key` as the batch left it; valid until the next edit.
  package func get(
    _ tree: TreeID, _ key: UnsafeRawBufferPointer
  ) throws(DatabaseError) -> UnsafeRawBufferPointer? {
    try view(tree).get(key)
  }

  /// Live entries of a tree.
  package func count(_ tree: TreeID) -> UInt64 { Int(tree.raw) < roots.count ? roots[Int(tree.raw)].live : 0 }

  /// A cursor over the tree as the batch left it; any edit makes it invalid.
  package func cursor(_ tree: TreeID) throws(DatabaseError) -> Cursor { try view(tree).cursor() }

  // MARK: Pages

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

  /// Pages of the published snapshot that the batch replaces; false, and nothing is done, where one of them is not in use.
  /// `born`: the transaction in the first page's header, if the caller has that at hand.
  func retire(_ first: PageID, count: Int, born: UInt64? = nil) -> Bool {
    let isOwn = hasSpilled && allocator.isHeld(first)
    guard allocator.retire(first, count: count) else { return false }
    let born = isOwn ? transaction : min(born ?? PageHeader(source.address(first)).transaction, transaction - 1)
    freed.append(FreedPage(first: first, count: UInt32(count), born: born, freed: transaction))
    freedPages += count
    return true
  }

  /// What was replaced last, from that place of `freed` on, stays.
  func keep(from mark: Int) {
    while freed.count > mark, let page = freed.popLast() {
      allocator.revive(page.first, count: Int(page.count), isHeld: page.born == transaction)
      freedPages -= Int(page.count)
    }
  }

  func changed() { isChanged = true }
  func needs(version: UInt32) { self.version = max(self.version, version) }
  func fail(_ error: DatabaseError) { failure = failure ?? error }

  /// Itself, for an edit through the public face: its cursors look anew for their places when the count has changed.
  var edited: WriteBatch {
    edits &+= 1
    return self
  }

  func isLive(_ id: PageID) -> Bool { allocator.isLive(id) }

  /// Whether the page was judged since the file was opened, or written: then its checksum vouches for the rest.
  func isJudged(_ id: PageID) -> Bool { verified?.contains(id) ?? false }

  /// The newest that a published page can be: what this life of the database has neither written nor judged is older than it.
  func newest(_ id: PageID) -> UInt64 {
    if let verified, !verified.contains(id) { verified.newest } else { transaction }
  }

  // MARK: Values

  /// How a leaf stores `value`: as it is, or in an overflow run that this allocates and fills.
  func store(
    _ value: UnsafeRawBufferPointer, keyLength: Int, tree: TreeID, reference: UnsafeMutableRawPointer
  ) throws(DatabaseError) -> StoredValue {
    if leafEntryOverhead + keyLength + value.count <= geometry.entryMax {
      return StoredValue(bytes: value, isOverflow: false)
    }
    let pages = Int(OverflowReference.pages(length: UInt64(value.count), pageSize: geometry.pageSize))
    guard value.count <= valueMax else { throw .valueLength(value.count, maximum: valueMax) }
    let first = try allocator.allocateRun(pages)
    let memory = UnsafeMutableRawPointer.allocate(byteCount: pages * geometry.pageSize, alignment: 64)
    memset(memory + (pages - 1) * geometry.pageSize, 0, geometry.pageSize)
    let header = MutablePageHeader(memory)
    header.format(id: first, transaction: transaction, level: 0, tree: tree.raw, pageSize: geometry.pageSize)
    memory.storeBytes(of: PageType.overflow.rawValue, toByteOffset: 16, as: UInt8.self)
    header.setUpper(pages)
    if let source = value.baseAddress { memcpy(memory + headerSize, source, value.count) }
    // The header's own checksum covers the header alone; the value's stands in the leaf.
    memory.setU32(0, PageHeader(UnsafeRawPointer(memory)).overflowChecksum)
    scratch.addOverflow(first, .init(memory: memory, pages: pages, valueLength: value.count))
    let crc = value.baseAddress.map { nt_crc32c(0, $0, value.count) } ?? 0
    OverflowReference(first: first, crc: crc, length: UInt64(value.count)).store(reference)
    return StoredValue(
      bytes: UnsafeRawBufferPointer(start: reference, count: overflowReferenceSize), isOverflow: true)
  }

  /// Frees the run that an entry's value lives in, if it does.
  func discardOverflow(_ leaf: LeafPage, _ i: Int) throws(DatabaseError) {
    guard let run = leaf.overflow(at: leaf.recordOffset(i, count: leaf.count)), !mutant(.replacedValueKept) else {
      return
    }
    if !releaseScratch(run) { try freeOverflow(run, of: leaf.page) }
  }

  /// Gives back a run that this batch has made; false where it is a published one.
  func releaseScratch(_ run: OverflowReference) -> Bool {
    guard let scratchRun = scratch.removeOverflow(run.first) else { return false }
    allocator.releaseRun(run.first, count: scratchRun.pages)
    return true
  }

  /// Frees a published run. What the reference names must be one: how long it must be kept follows from its header.
  func freeOverflow(_ run: OverflowReference, of leaf: UnsafeRawPointer) throws(DatabaseError) {
    _ = try source.overflowValue(run, of: leaf)
    guard PageHeader(source.start(ofRun: run.first)).isOverflowIntact else {
      throw .corrupt(page: run.first, reason: .checksum)
    }
    try free(run.first, count: Int(OverflowReference.pages(length: run.length, pageSize: geometry.pageSize)))
  }

  /// Takes back what `store` allocated for an edit that failed.
  func undo(_ value: StoredValue) {
    guard value.isOverflow, let reference = value.bytes.baseAddress else { return }
    _ = releaseScratch(OverflowReference(reference))
  }
}
