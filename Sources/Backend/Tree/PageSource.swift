// Resolves page references, with the checks that make a descent through a corrupt file safe.

import CNeedletail

/// Where a tree's pages are: the mapping, and inside a write batch its scratch pages too.
struct PageSource {
  let base: UnsafeRawPointer
  let shift: UInt64
  let pageSize: Int
  /// The number of pages in the file. A reference at or beyond it is to a scratch or spilled page, or is corrupt.
  let limit: PageID
  /// Nil if reads do not verify pages.
  let verified: VerifiedPages?
  /// The dirty pages of the batch, or nil for a published snapshot.
  let scratch: Unmanaged<ScratchPages>?
  /// The reader's or the batch's. Without one, reads neither observe misses nor request pages.
  var meter: MissMeter?

  /// The longest key that a page stores in full.
  @inline(__always) var keyMax: Int { PageGeometry.keyMax(pageSize: pageSize) }

  /// Whether the file exceeds `MemoryLimit.large`.
  var isLargerThanMemory: Bool { MemoryLimit.isExceeded(by: UInt64(fileLimit) &<< shift) }

  @inline(__always) func address(_ id: PageID) -> UnsafeRawPointer {
    base + Int(truncatingIfNeeded: UInt64(id) &<< shift)
  }

  /// Returns a page after checking its bounds, number and level. That touches one cache line, which the search needs
  /// anyway. Descents use `root` and `child`, which also verify the whole page on its first read.
  @inline(__always) func page(_ id: PageID, level: Int) throws(DatabaseError) -> UnsafeRawPointer {
    guard _fastPath(id < limit) else { return try slowPage(id, level: level) }
    let page = address(id)
    let header = PageHeader(page)
    guard _fastPath(header.id == id && header.kind == PageHeader.kind(level: level)) else {
      throw wrongPage(page, id, level: level)
    }
    return page
  }

  /// Returns a tree's root with the checks of `page`. Also verifies the whole page on its first read.
  @inline(__always) func root(_ root: TreeRoot) throws(DatabaseError) -> UnsafeRawPointer {
    if let verified, _slowPath(isInFile(root.page) && !verified.contains(root.page)) {
      try verify(root, verified)
    }
    return try page(root.page, level: Int(root.level))
  }

  /// Returns child `i` of a branch with the checks of `page`. Also verifies the whole page on its first read.
  @inline(__always) func child(_ branch: BranchPage, _ i: Int, level: Int) throws(DatabaseError) -> UnsafeRawPointer {
    let id = branch.child(i)
    if let verified, _slowPath(isInFile(id) && !verified.contains(id)) {
      try verify(child: i, of: branch, level: level, verified)
    } else {
      observe(id)
    }
    return try page(id, level: level)
  }

  /// The index of the branch's child for a key.
  @inline(__always) func childIndex(in branch: BranchPage, _ key: UnsafeRawPointer, _ length: Int) throws(DatabaseError)
    -> Int
  {
    guard let index = branch.checkedChildIndex(key, length, pageSize: pageSize) else { throw boundsError(branch.page) }
    return index
  }

  @inline(never) private func slowPage(_ id: PageID, level: Int) throws(DatabaseError) -> UnsafeRawPointer {
    if let scratch, id & dirtyBit != 0, let page = scratch._withUnsafeGuaranteedRef({ $0.page(id) }) {
      for line in 0..<4 { nt_prefetch(page + line &* 64) }
      return page
    }
    guard id < fileLimit else { throw .corrupt(page: id, reason: .pageOutOfFile) }
    for line in 0..<4 { nt_prefetch(address(id) + line &* 64) }
    // A spill in flight has its pages in memory.
    let page = scratch?._withUnsafeGuaranteedRef { $0.spilling(id) } ?? address(id)
    let header = PageHeader(page)
    guard header.id == id, header.kind == PageHeader.kind(level: level) else { throw wrongPage(page, id, level: level) }
    return page
  }

  @inline(__always) private func isInFile(_ id: PageID) -> Bool { _fastPath(id < limit) || isBeyondLimit(id) }
  @inline(never) private func isBeyondLimit(_ id: PageID) -> Bool {
    id & dirtyBit == 0 && id < fileLimit && !mutant(.spillsHideDamage)
  }

  /// The number of pages in the file. It exceeds `limit` in a batch that has spilled.
  var fileLimit: PageID { scratch?._withUnsafeGuaranteedRef { $0.fileLimit } ?? limit }

  @inline(never) func wrongPage(_ page: UnsafeRawPointer, _ id: PageID, level: Int) -> DatabaseError {
    .corrupt(page: id, reason: PageHeader(page).id == id ? .kind : .identity)
  }

  /// A value: bytes in the leaf, or in an overflow run.
  @inline(__always) func value(
    of leaf: LeafPage, _ i: Int
  ) throws(DatabaseError) -> UnsafeRawBufferPointer {
    let record = leaf.recordOffset(i, count: leaf.count)
    guard _fastPath(record <= pageSize &- 4) else { throw boundsError(leaf.page) }
    let start = leaf.valueOffset(record)
    let field = leaf.page.u16(record &+ 2)
    if _fastPath(field & overflowFlag == 0) {
      guard _fastPath(start &+ field <= pageSize) else { throw boundsError(leaf.page) }
      return UnsafeRawBufferPointer(start: leaf.page + start, count: field)
    }
    guard start &+ overflowReferenceSize <= pageSize else { throw boundsError(leaf.page) }
    return try overflowValue(OverflowReference(leaf.page + start))
  }

  /// `value`, for a cursor that has found a long key, an overflow value or corruption.
  @inline(never) func slowValue(of leaf: LeafPage, _ i: Int) throws(DatabaseError) -> UnsafeRawBufferPointer {
    let stored = try value(of: leaf, i)
    return leaf.keyLength(i) > keyMax ? try splitLong(stored, leaf).value : stored
  }

  @inline(never) func boundsError(_ page: UnsafeRawPointer) -> DatabaseError {
    .corrupt(page: PageHeader(page).id, reason: .bounds)
  }

  /// The value that a leaf refers to.
  @inline(never) func overflowValue(_ run: OverflowReference) throws(DatabaseError) -> UnsafeRawBufferPointer {
    if let bytes = scratch?._withUnsafeGuaranteedRef({ $0.overflowValue(run.first) }) { return bytes }
    return try storedValue(run, isRequested: false)
  }

  /// The same for a value in the file. `isRequested`: its disk read has already been started.
  @inline(__always) func storedValue(
    _ run: OverflowReference, isRequested: Bool, prefetchesEnd: Bool = true
  ) throws(DatabaseError) -> UnsafeRawBufferPointer {
    let pages = try run.checkedPages(shift: shift, limit: fileLimit)
    let value = address(run.first)
    nt_prefetch(value)
    if prefetchesEnd { nt_prefetch(value + (run.length &- 1)) }
    if !isRequested { willRead(run: run.first, pages: pages) }
    if let verified, _slowPath(!verified.contains(run.first)) { try verify(run, pages: pages, verified) }
    return UnsafeRawBufferPointer(start: value, count: run.length)
  }
}
