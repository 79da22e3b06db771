// From a page reference to its bytes, with the checks that make a descent through a damaged file safe.

import CNeedletail
import Glibc

/// Where a tree's pages are: the mapping, and inside a write batch its scratch pages too.
struct PageSource {
  let base: UnsafeRawPointer
  let shift: UInt64
  let pageSize: Int
  /// Pages the file holds; references at or beyond it are scratch pages or damage.
  let limit: PageID
  /// Pages whose checksum was compared; nil: reads do not compare checksums.
  let verified: VerifiedPages?
  /// The batch whose unpublished pages may be met, or nil for a published snapshot.
  let scratch: Unmanaged<ScratchPages>?
  /// Where records may lie; nil: nobody guesses.
  var hints: RecordHints?

  /// Longest key that a page holds whole.
  @inline(__always) var keyMax: Int { PageGeometry.keyMax(pageSize: pageSize) }

  /// Reads that miss the page cache then fetch one page each, unless they ask for more.
  var isLargerThanMemory: Bool { MemoryLimit.isExceeded(by: UInt64(limit) &<< shift) }

  /// Has the kernel read pages that somebody is about to look at, without waiting for them.
  func readSoon(_ first: PageID, count: Int) {
    guard first < limit, count <= Int(limit - first) else { return }
    let start = Int(bitPattern: address(first))
    let aligned = start & -Int(getpagesize())
    madvise(UnsafeMutableRawPointer(bitPattern: aligned), start - aligned + count << Int(shift), MADV_WILLNEED)
  }

  @inline(__always) func address(_ id: PageID) -> UnsafeRawPointer {
    base + Int(truncatingIfNeeded: UInt64(id) &<< shift)
  }

  /// A page by its number. Checked: the reference lies in the file, the page is the one referred to, of the level expected.
  /// One cache line, which the search needs anyway. Descents ask for a `root` and for a `child`: those are judged whole
  /// when they are first read.
  @inline(__always) func page(_ id: PageID, level: Int) throws(DatabaseError) -> UnsafeRawPointer {
    guard _fastPath(id < limit) else { return try slowPage(id, level: level) }
    let page = address(id)
    let header = PageHeader(page)
    guard _fastPath(header.id == id && header.kind == PageHeader.kind(level: level)) else {
      throw wrongPage(page, id, level: level)
    }
    return page
  }

  /// The root of a tree, as `page`.
  @inline(__always) func root(_ root: TreeRoot) throws(DatabaseError) -> UnsafeRawPointer {
    let level = Int(root.level)
    if let verified, _slowPath(isInFile(root.page) && !verified.contains(root.page)) {
      try verify(root.page, level: level, verified) { (page) in
        let live = level == 0 ? UInt64(PageHeader(page).count) : BranchPage(page).totalCount
        return live == root.live ? nil : .count
      }
    }
    return try page(root.page, level: level)
  }

  /// Child `i` of a branch, as `page`.
  @inline(__always) func child(_ branch: BranchPage, _ i: Int, level: Int) throws(DatabaseError) -> UnsafeRawPointer {
    let id = branch.child(i)
    if let verified, _slowPath(isInFile(id) && !verified.contains(id)) {
      try verify(id, level: level, verified) { (page) in
        branch.fault(ofChild: i, page, PageGeometry(known: pageSize))
      }
    }
    return try page(id, level: level)
  }

  /// The first look at a page since the file was opened: everything that later ones take for granted. What this life of the
  /// database wrote is known to be sound, so the page is an older one: none that it reaches is newer than the
  /// checkpoint it was opened at.
  @inline(never) private func verify(
    _ id: PageID, level: Int, _ verified: VerifiedPages, _ fault: (UnsafeRawPointer) -> CorruptionReason?
  ) throws(DatabaseError) {
    let page = address(id)
    let header = PageHeader(page)
    guard header.id == id, header.kind == PageHeader.kind(level: level) else { throw wrongPage(page, id, level: level) }
    guard header.checksum(pageSize: pageSize) == header.crc else { throw .corrupt(page: id, reason: .checksum) }
    guard header.transaction <= verified.newest else { throw .corrupt(page: id, reason: .transaction) }
    if let reason = PageGeometry(known: pageSize).fault(in: page, level: level) ?? fault(page) {
      throw .corrupt(page: id, reason: reason)
    }
    verified.insert(id)
  }

  @inline(never) private func slowPage(_ id: PageID, level: Int) throws(DatabaseError) -> UnsafeRawPointer {
    if let scratch, id & dirtyBit != 0, let page = scratch._withUnsafeGuaranteedRef({ $0.page(id) }) { return page }
    guard id < fileLimit else { throw .corrupt(page: id, reason: .pageOutOfFile) }
    let page = start(ofRun: id)
    let header = PageHeader(page)
    guard header.id == id, header.kind == PageHeader.kind(level: level) else { throw wrongPage(page, id, level: level) }
    return page
  }

  @inline(__always) private func isInFile(_ id: PageID) -> Bool { _fastPath(id < limit) || isBeyondLimit(id) }
  @inline(never) private func isBeyondLimit(_ id: PageID) -> Bool {
    id & dirtyBit == 0 && id < fileLimit && !mutant(.spillsHideDamage)
  }

  /// `limit`, but for a batch of which a part is on its way to the file.
  private var fileLimit: PageID { scratch?._withUnsafeGuaranteedRef { $0.fileLimit } ?? limit }

  /// Where the bytes of a page are, or of a run of pages that begins with it: in the file, or still on their way.
  func start(ofRun first: PageID) -> UnsafeRawPointer {
    let flight = scratch?._withUnsafeGuaranteedRef { $0.flight }
    return flight?.run(at: UInt64(first) << shift) ?? address(first)
  }

  @inline(never) private func wrongPage(_ page: UnsafeRawPointer, _ id: PageID, level: Int) -> DatabaseError {
    .corrupt(page: id, reason: PageHeader(page).id == id ? .kind : .identity)
  }

  /// A value: bytes in the leaf, or in an overflow run.
  @inline(__always) func value(
    of leaf: LeafPage, _ i: Int
  ) throws(DatabaseError) -> UnsafeRawBufferPointer {
    let record = leaf.recordOffset(i, count: leaf.count)
    guard _fastPath(record <= pageSize &- 4) else { throw damaged(leaf.page) }
    let start = record &+ 4 &+ leaf.tailLength(record)
    let field = leaf.page.u16(record &+ 2)
    if _fastPath(field & overflowFlag == 0) {
      guard _fastPath(start &+ field <= pageSize) else { throw damaged(leaf.page) }
      return UnsafeRawBufferPointer(start: leaf.page + start, count: field)
    }
    guard start &+ overflowReferenceSize <= pageSize else { throw damaged(leaf.page) }
    return try overflowValue(OverflowReference(leaf.page + start), of: leaf.page)
  }

  /// `value`, for a cursor that met a long key, a value elsewhere or damage.
  @inline(never) func unusualValue(of leaf: LeafPage, _ i: Int) throws(DatabaseError) -> UnsafeRawBufferPointer {
    let stored = try value(of: leaf, i)
    return leaf.keyLength(i) > keyMax ? try splitLong(stored, leaf).value : stored
  }

  @inline(never) func damaged(_ page: UnsafeRawPointer) -> DatabaseError {
    .corrupt(page: PageHeader(page).id, reason: .bounds)
  }

  /// As `OverflowReference.pages`, without its division.
  @inline(__always) func pages(of run: OverflowReference) -> UInt64 {
    (run.length &+ UInt64(headerSize &+ pageSize &- 1)) &>> shift
  }

  /// The value that a leaf refers to.
  @inline(never) func overflowValue(
    _ run: OverflowReference, of leaf: UnsafeRawPointer
  ) throws(DatabaseError) -> UnsafeRawBufferPointer {
    if let bytes = scratch?._withUnsafeGuaranteedRef({ $0.overflowValue(run.first) }) { return bytes }
    return try storedValue(run, of: leaf, isRequested: false)
  }

  /// The same for a value in the file. `isRequested`: the disk has been asked for its pages.
  @inline(__always) func storedValue(
    _ run: OverflowReference, of leaf: UnsafeRawPointer, isRequested: Bool
  ) throws(DatabaseError) -> UnsafeRawBufferPointer {
    guard run.length <= UInt64(Int32.max) else { throw .corrupt(page: run.first, reason: .bounds) }
    let pages = pages(of: run)
    guard run.first < fileLimit, UInt64(run.first) + pages <= UInt64(fileLimit) else {
      throw .corrupt(page: run.first, reason: .pageOutOfFile)
    }
    let page = address(run.first)
    if !isRequested, pages > 1, isLargerThanMemory { readSoon(run.first, count: Int(pages)) }
    let header = PageHeader(page)
    guard header.id == run.first else { throw .corrupt(page: run.first, reason: .identity) }
    guard header.type == PageType.overflow.rawValue else { throw .corrupt(page: run.first, reason: .kind) }
    guard header.upper == pages else { throw .corrupt(page: run.first, reason: .bounds) }
    // Else the run was given to another value since.
    guard header.transaction <= PageHeader(leaf).transaction else {
      throw .corrupt(page: run.first, reason: .transaction)
    }
    let value = UnsafeRawBufferPointer(start: page + headerSize, count: Int(run.length))
    if let verified, !verified.contains(run.first) {
      guard header.isOverflowIntact, nt_crc32c(0, page + headerSize, value.count) == run.crc else {
        throw .corrupt(page: run.first, reason: .checksum)
      }
      verified.insert(run.first)
    }
    return value
  }
}
