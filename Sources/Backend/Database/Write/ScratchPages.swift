// Private memory for the dirty pages of a batch. A page gets its number only at publication, so pages that are freed
// within the batch cost nothing, and the others can be contiguous. A large batch bounds this memory by spilling
// (`Database.spill`).

import CNeedletail

/// Used by the writer only. A reference is the page's index here with `dirtyBit` set.
final class ScratchPages {
  struct OverflowRun {
    var memory: UnsafeMutableRawPointer
    var pages: Int
    var valueLength: Int
  }

  let pageSize: Int
  /// For `LeafEditor.arrange`.
  private let buffer: UnsafeMutableRawPointer
  @exclusivity(unchecked) private var memory: ScratchMemory
  @inline(__always) private var table: UnsafeMutablePointer<UnsafeMutableRawPointer> { memory.table }
  /// The latest spill, with its pages and runs. Their memory is reused after `endSpill`.
  @exclusivity(unchecked) private(set) var spillWrite: SpillWrite?
  @exclusivity(unchecked) private var spilled: [PageID] = []
  /// Its pages and runs begin within these page numbers.
  @exclusivity(unchecked) private(set) var spillRange: Range<PageID> = .max ..< .max
  /// The pages that the batch has spilled so far.
  @exclusivity(unchecked) private var spilledTotal = 0
  @exclusivity(unchecked) private var spilledOverflows: [PageID: OverflowRun] = [:]
  /// The number of pages in the file.
  @exclusivity(unchecked) var fileLimit: PageID = 0
  @exclusivity(unchecked) private var inUse: [Bool] = []
  @exclusivity(unchecked) private var unused: [Int] = []
  @exclusivity(unchecked) private var used = 0
  /// The pages at indexes from `used` to below this count still hold what the last published batch wrote. `number` has
  /// their page numbers.
  @exclusivity(unchecked) private var publishedCount = 0
  /// Overflow runs. They are numbered at once, because leaves refer to them by number.
  @exclusivity(unchecked) private(set) var overflows: [PageID: OverflowRun] = [:]
  @exclusivity(unchecked) private(set) var overflowPages = 0
  /// The number of dirty tree pages.
  @exclusivity(unchecked) private(set) var liveCount = 0

  /// The most pages that `upcomingCopy` finds.
  private static let publishedMax = 64
  /// Every batch uses the first pages, so they need no prefetch.
  private static let cachedPages = 8
  /// A larger batch returns its memory. A smaller one leaves up to half as much to the next.
  private static let largeBytes = 64 << 20

  init(pageSize: Int, usesHugePages: Bool) {
    self.pageSize = pageSize
    buffer = .allocate(byteCount: pageSize, alignment: 64)
    memory = ScratchMemory(pageSize: pageSize, usesHugePages: usesHugePages)
  }

  deinit {
    for run in overflows.values { run.memory.deallocate() }
    for run in spilledOverflows.values { run.memory.deallocate() }
    memory.free()
    buffer.deallocate()
  }

  /// Whether that many calls of `allocate` need no more memory.
  @inline(__always) func hasRoom(for count: Int) -> Bool { count <= memory.count &- used &+ unused.count }

  /// Adds a slab, unless that would leave the process less than `headroom` bytes.
  func grow(leaving headroom: Int) throws(DatabaseError) {
    // Short programs need only the first slab, and should not pay for the check.
    if memory.count > 0 || Allocation.isLimited { try Allocation.checkRoom(memory.nextSlabBytes + headroom) }
    try memory.grow()
  }

  /// Returns a page with undefined contents. Requires `hasRoom`.
  func allocate() -> PageID {
    liveCount += 1
    if let index = unused.popLast() {
      inUse[index] = true
      return PageID(index) | dirtyBit
    }
    precondition(used < memory.count)
    if used < inUse.count { inUse[used] = true } else { inUse.append(true) }
    used += 1
    return PageID(used - 1) | dirtyBit
  }

  /// The page that `allocate` returns next, if its memory still holds the published page `id` from the previous batch.
  /// That page then needs no copy and no checksum. This is common, because small batches mostly edit the same pages in
  /// the same order.
  @inline(__always) func upcomingCopy(of id: PageID) -> UnsafeRawPointer? {
    used < publishedCount && number[used] == id && unused.isEmpty ? UnsafeRawPointer(table[used]) : nil
  }

  /// Called when another writer may have reused the page numbers of the last batch.
  func forgetPublished() { publishedCount = 0 }

  /// The likely address of the second page to be allocated from now, for a prefetch.
  var upcoming: UnsafeRawPointer? {
    if unused.count > 1 { return UnsafeRawPointer(table[unused[unused.count - 2]]) }
    return used > Self.cachedPages && used + 1 < memory.count ? UnsafeRawPointer(table[used + 1]) : nil
  }

  /// Removes the page from the batch.
  func release(_ id: PageID) {
    let index = Int(id & ~dirtyBit)
    assert(inUse[index])
    inUse[index] = false
    unused.append(index)
    liveCount -= 1
  }

  @inline(__always) subscript(_ id: PageID) -> UnsafeMutableRawPointer { table[Int(id & ~dirtyBit)] }

  /// Returns nil if this batch has no such page.
  func page(_ id: PageID) -> UnsafeRawPointer? {
    let index = Int(id & ~dirtyBit)
    return index < used && inUse[index] ? UnsafeRawPointer(table[index]) : nil
  }

  // MARK: Overflow runs

  func addOverflow(_ first: PageID, _ run: OverflowRun) {
    overflows[first] = run
    overflowPages += run.pages
  }

  func overflowValue(_ first: PageID) -> UnsafeRawBufferPointer? {
    (overflows[first] ?? spilledOverflows[first]).map {
      UnsafeRawBufferPointer(start: $0.memory, count: $0.valueLength)
    }
  }

  func removeOverflow(_ first: PageID) -> OverflowRun? {
    guard let run = overflows.removeValue(forKey: first) else { return nil }
    run.memory.deallocate()
    overflowPages -= run.pages
    return run
  }

  // MARK: Publication

  /// The number of pages in memory, including overflow pages.
  var pages: Int { liveCount + overflowPages }

  /// The indexes that `findLasting` has found, ascending.
  @exclusivity(unchecked) private var lastingIndexes: [Int] = []

  /// Counts the dirty pages of the tree with that root, except for those on the path to its last entry.
  func findLasting(under root: PageID) -> Int {
    guard root & dirtyBit != 0 else { return 0 }
    var lastPath = InlineArray<24, PageID>(repeating: 0)
    var id = root
    while id & dirtyBit != 0 {
      let branch = BranchPage(UnsafeRawPointer(self[id]))
      lastPath[branch.level] = id
      id = branch.level > 0 ? branch.child(branch.count) : 0
    }
    let tree = PageHeader(self[root]).tree
    if !lastingIndexes.isEmpty { lastingIndexes.removeAll(keepingCapacity: true) }
    for index in 0..<used where inUse[index] {
      let header = PageHeader(table[index])
      if header.tree == tree, lastPath[header.level] != PageID(index) | dirtyBit { lastingIndexes.append(index) }
    }
    return lastingIndexes.count
  }

  /// Numbers the pages in order of first use, and calls `body` with each in that order. The first numbers go to the
  /// `lasting` pages that `findLasting` has counted. `sealTree` must follow for each dirty root.
  func assign(numbers: [PageID], lasting: Int, body: (PageID, UnsafeMutableRawPointer) -> Void) {
    assert(numbers.count == liveCount && (lasting == 0 || lasting == lastingIndexes.count))
    publishedCount = 0
    if number.count < used { number += repeatElement(0, count: used - number.count) }
    number.withUnsafeMutableBufferPointer { [used, table] number in
      var (nextLasting, next) = (0, lasting)
      for index in 0..<used {
        if nextLasting < lasting, lastingIndexes[nextLasting] == index {
          number[index] = numbers[nextLasting]
          nextLasting += 1
          continue
        }
        number[index] = inUse[index] ? numbers[next] : 0
        if number[index] != 0 { next += 1 }
      }
      for index in 0..<used where number[index] != 0 { body(number[index], table[index]) }
    }
  }

  /// Seals the dirty pages of a tree. Children come first, because their parent holds their checksums.
  func sealTree(_ root: PageID) -> PageHeader {
    var waiting: Child?
    if PageHeader(self[root]).level > 0 { sealChildren(of: root, &waiting) }
    if let waiting { seal(waiting, before: root) }
    return seal(root, as: number[Int(root & ~dirtyBit)], fetching: nil)
  }

  private typealias Child = (id: PageID, parent: BranchEditor, index: Int)

  /// Each page waits until the next one is known, so that its checksum can prefetch that.
  private func sealChildren(of id: PageID, _ waiting: inout Child?) {
    let branch = BranchEditor(self[id], pageSize: pageSize)
    branch.forEachScratchChild { i in
      let child = branch.view.child(i)
      if branch.view.level > 1 { sealChildren(of: child, &waiting) }
      if let previous = exchange(&waiting, with: (child, branch, i)) { seal(previous, before: child) }
    }
  }

  private func seal(_ child: Child, before next: PageID) {
    let next = used > Self.cachedPages ? UnsafeRawPointer(self[next]) : nil
    child.parent.adopt(child.index, seal(child.id, as: number[Int(child.id & ~dirtyBit)], fetching: next))
  }

  /// The last change of a page before it is written.
  @inline(__always) private func seal(_ id: PageID, as number: PageID, fetching next: UnsafeRawPointer?) -> PageHeader {
    let leaf = LeafEditor(self[id], pageSize: pageSize)
    if leaf.view.header.level == 0, leaf.view.needsArranging(pageSize: pageSize) { leaf.arrange(buffer: buffer) }
    MutablePageHeader(leaf.page).setID(number)
    MutablePageHeader(leaf.page).seal(pageSize: pageSize, fetching: next)
    return leaf.view.header
  }

  /// Numbers given by the last `assign`, by index.
  @exclusivity(unchecked) private var number: [PageID] = []

  /// Discards all pages. `isPublished`: they are in the published snapshot.
  func reset(isPublished: Bool) {
    if used > 0 {
      publishedCount = isPublished || mutant(.abandonedPagesReused) ? min(used, number.count, Self.publishedMax) : 0
    }
    if !overflows.isEmpty {
      for run in overflows.values { run.memory.deallocate() }
      overflows.removeAll(keepingCapacity: true)
    }
    if spillWrite != nil { endSpill() }
    if !unused.isEmpty { unused.removeAll(keepingCapacity: true) }
    if (used + spilledTotal) * pageSize > Self.largeBytes { returnMemory() }
    memory.trim(toBytes: Self.largeBytes / 2)
    (used, liveCount, overflowPages, spilledTotal) = (0, 0, 0, 0)
  }

  private func returnMemory() {
    memory.trim(toBytes: ScratchMemory.hugeBytes)
    (inUse, unused, number, lastingIndexes, publishedCount) = ([], [], [], [], 0)
    // Runs come from the allocator, which keeps freed memory in the middle of its heap.
    guard overflows.capacity + spilledOverflows.capacity > 0 else { return }
    (overflows, spilledOverflows) = ([:], [:])
    nt_trim_memory()
  }

  // MARK: Spills

  /// The number of pages that have been sealed for the next spill.
  var spilledCount: Int { spilled.count }

  /// Seals a page that a `SpillSweep` has chosen. It is no longer dirty.
  func seal(spilling id: PageID, as number: PageID, fetching next: UnsafeRawPointer?) -> PageHeader {
    assert(spillWrite == nil)
    spilled.append(id)
    (inUse[Int(id & ~dirtyBit)], liveCount, publishedCount) = (false, liveCount - 1, 0)
    return seal(id, as: number, fetching: next)
  }

  /// Calls `body` with each of those pages and its number.
  func forEachSpilled(_ body: (PageID, UnsafeMutableRawPointer) -> Void) {
    for id in spilled { body(PageHeader(self[id]).id, self[id]) }
  }

  /// Hands the sealed pages and all overflow runs over to a spill.
  func beginSpill(_ spillWrite: SpillWrite) {
    assert(self.spillWrite == nil)
    spilledTotal += spilled.count + overflowPages
    swap(&overflows, &spilledOverflows)
    (self.spillWrite, overflowPages) = (spillWrite, 0)
    guard let offsets = spillWrite.offsets else { return }
    spillRange = PageID(offsets.lowerBound / UInt64(pageSize))..<PageID(offsets.upperBound / UInt64(pageSize)) + 1
  }

  /// The memory of a page or run of the spill in flight.
  func spilling(_ first: PageID) -> UnsafeRawPointer? {
    spillRange.contains(first) ? spillWrite?.run(at: UInt64(first) * UInt64(pageSize)) : nil
  }

  /// Frees the memory of a spill that has completed.
  func endSpill() {
    for run in spilledOverflows.values { run.memory.deallocate() }
    spilledOverflows.removeAll(keepingCapacity: true)
    while let id = spilled.popLast() { unused.append(Int(id & ~dirtyBit)) }
    (spillWrite, spillRange) = (nil, .max ..< .max)
  }
}
