// Storing and freeing the values that are too long for a leaf.

import CNeedletail
import Glibc

extension WriteBatch {
  /// Whether a leaf holds such a value itself.
  @inline(__always) func isInline(keyLength: Int, valueLength: Int) -> Bool {
    leafEntryOverhead + keyLength + valueLength <= geometry.entryMax
  }

  /// Allocates an overflow run, whose value `fill` writes. Returns the reference to it, which it stores at `reference`.
  @inline(__always) func storeInRun(
    length: Int, tree: TreeID, reference: UnsafeMutableRawPointer, fill: (UnsafeMutableRawPointer) -> Void
  ) throws(DatabaseError) -> StoredValue {
    let (first, value) = try newRun(length: length, tree: tree)
    fill(value)
    OverflowReference(first: first, crc: nt_crc32c(0, value, length), length: UInt64(length)).store(reference)
    return StoredValue(bytes: UnsafeRawBufferPointer(start: reference, count: overflowReferenceSize), isOverflow: true)
  }

  private func newRun(length: Int, tree: TreeID) throws(DatabaseError) -> (
    first: PageID, value: UnsafeMutableRawPointer
  ) {
    guard length <= valueMax else { throw .valueLength(length, maximum: valueMax) }
    let pages = Int(OverflowReference.pages(length: UInt64(length), pageSize: geometry.pageSize))
    // Memory first, so that the file does not grow for a value that fails.
    let memory = try allocateValue(pages: pages)
    let first: PageID
    do { first = try allocator.allocateRun(pages) } catch {
      memory.deallocate()
      throw error
    }
    memset(memory + (pages - 1) * geometry.pageSize, 0, geometry.pageSize)
    let header = MutablePageHeader(memory)
    header.format(id: first, transaction: transaction, level: 0, tree: tree.raw, pageSize: geometry.pageSize)
    memory.storeBytes(of: PageType.overflow.rawValue, toByteOffset: 16, as: UInt8.self)
    header.setUpper(pages)
    // This checksum covers only the header. The value's checksum is stored in the leaf.
    memory.setU32(0, PageHeader(UnsafeRawPointer(memory)).overflowChecksum)
    scratch.addOverflow(first, .init(memory: memory, pages: pages, valueLength: length))
    return (first, memory + headerSize)
  }

  /// Frees the entry's overflow run, if it has one.
  @inline(__always) func discardOverflow(_ leaf: LeafPage, _ i: Int) throws(DatabaseError) {
    guard let run = leaf.overflow(at: leaf.recordOffset(i, count: leaf.count)), !mutant(.replacedValueKept) else {
      return
    }
    if !releaseScratch(run) { try freeOverflow(run, of: leaf.page) }
  }

  /// Frees a run that is still in scratch memory. Returns false if the run is in the file.
  func releaseScratch(_ run: OverflowReference) -> Bool {
    guard let scratchRun = scratch.removeOverflow(run.first) else { return false }
    allocator.release(run.first, count: scratchRun.pages)
    return true
  }

  /// Frees a run in the file without reading its value. Its header is verified first, because the transaction in the
  /// header determines how long the pages are retained. `isRequested`: `requestHeader` has been called.
  func freeOverflow(_ run: OverflowReference, of leaf: UnsafeRawPointer, isRequested: Bool = false)
    throws(DatabaseError)
  {
    if !isRequested { requestHeader(of: run) }
    let pages = try checkHeader(of: run, in: leaf)
    if mutant(.movedRunReborn), PageHeader(source.start(ofRun: run.first)).tree != PageHeader(leaf).tree {
      _ = retire(run.first, count: pages, born: PageHeader(leaf).transaction)
      return
    }
    try free(run.first, count: pages)
  }

  /// Verifies the header of a run in the file, and returns the number of its pages.
  @discardableResult
  func checkHeader(of run: OverflowReference, in leaf: UnsafeRawPointer) throws(DatabaseError) -> Int {
    let pages = try source.checkedPages(of: run)
    let header = PageHeader(source.start(ofRun: run.first))
    if !mutant(.freedRunUnchecked) { try source.check(header, of: run, in: leaf) }
    guard header.isOverflowIntact else { throw .corrupt(page: run.first, reason: .checksum) }
    return pages
  }

  /// Starts reading a run's first page. Only short runs count as misses, because warming would read all of a long one.
  func requestHeader(of run: OverflowReference) {
    guard run.first < limit else { return }
    if run.length < 64 << 10 {
      if source.isCold { source.request(run.first, count: 1) } else { source.observe(run.first) }
    } else if source.isCold || !isVerified(run.first) {
      requestPages(source.address(run.first), headerSize)
    }
  }

  /// Frees what `storeInRun` allocated for an edit that failed.
  func undo(_ value: StoredValue) {
    guard value.isOverflow, let reference = value.bytes.baseAddress else { return }
    _ = releaseScratch(OverflowReference(reference))
  }
}
