// Storing and freeing the values that are too long for a leaf.

import CNeedletail
import Glibc

extension WriteBatch {
  /// Returns `value` as a leaf stores it: inline, or as a reference to an overflow run that this allocates and fills.
  @inline(__always) func store(
    _ value: UnsafeRawBufferPointer, keyLength: Int, tree: TreeID, reference: UnsafeMutableRawPointer
  ) throws(DatabaseError) -> StoredValue {
    if leafEntryOverhead + keyLength + value.count <= geometry.entryMax {
      return StoredValue(bytes: value, isOverflow: false)
    }
    return try storeInRun(value, tree: tree, reference: reference)
  }

  private func storeInRun(
    _ value: UnsafeRawBufferPointer, tree: TreeID, reference: UnsafeMutableRawPointer
  ) throws(DatabaseError) -> StoredValue {
    let pages = Int(OverflowReference.pages(length: UInt64(value.count), pageSize: geometry.pageSize))
    guard value.count <= valueMax else { throw .valueLength(value.count, maximum: valueMax) }
    let first = try allocator.allocateRun(pages)
    // With a larger alignment, glibc could not reuse a freed run for one of the same size.
    let memory = UnsafeMutableRawPointer.allocate(byteCount: pages * geometry.pageSize, alignment: 16)
    memset(memory + (pages - 1) * geometry.pageSize, 0, geometry.pageSize)
    let header = MutablePageHeader(memory)
    header.format(id: first, transaction: transaction, level: 0, tree: tree.raw, pageSize: geometry.pageSize)
    memory.storeBytes(of: PageType.overflow.rawValue, toByteOffset: 16, as: UInt8.self)
    header.setUpper(pages)
    if let source = value.baseAddress { memcpy(memory + headerSize, source, value.count) }
    // This checksum covers only the header. The value's checksum is stored in the leaf.
    memory.setU32(0, PageHeader(UnsafeRawPointer(memory)).overflowChecksum)
    scratch.addOverflow(first, .init(memory: memory, pages: pages, valueLength: value.count))
    let crc = value.baseAddress.map { nt_crc32c(0, $0, value.count) } ?? 0
    OverflowReference(first: first, crc: crc, length: UInt64(value.count)).store(reference)
    return StoredValue(
      bytes: UnsafeRawBufferPointer(start: reference, count: overflowReferenceSize), isOverflow: true)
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
    let pages = try source.checkedPages(of: run)
    if !isRequested { requestHeader(of: run) }
    let header = PageHeader(source.start(ofRun: run.first))
    if !mutant(.freedRunUnchecked) { try source.check(header, of: run, in: leaf) }
    guard header.isOverflowIntact else { throw .corrupt(page: run.first, reason: .checksum) }
    try free(run.first, count: pages)
  }

  /// Starts reading a long run's first page alone. A page fault would read megabytes, which pays only among short runs.
  func requestHeader(of run: OverflowReference) { if run.length >= 64 << 10 { source.startFirstRead(of: run.first) } }

  /// Frees what `store` allocated for an edit that failed.
  func undo(_ value: StoredValue) {
    guard value.isOverflow, let reference = value.bytes.baseAddress else { return }
    _ = releaseScratch(OverflowReference(reference))
  }
}
