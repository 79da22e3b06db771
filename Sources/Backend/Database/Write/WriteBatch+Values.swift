// Storing and freeing the values that are too long for a leaf.

import Glibc

extension WriteBatch {
  /// Whether a leaf holds such a value itself.
  @inline(__always) func isInline(keyLength: Int, valueLength: Int) -> Bool {
    leafEntryOverhead + keyLength + valueLength <= geometry.entryMax
  }

  /// Allocates an overflow run, whose value `fill` writes.
  func storeInRun(length: Int, fill: (UnsafeMutableRawPointer) -> Void) throws(DatabaseError) -> OverflowReference {
    guard length <= valueMax else { throw .valueLength(length, maximum: valueMax) }
    var run = OverflowReference(first: 0, checksum: 0, length: length, born: transaction)
    let pages = run.pages(shift: geometry.shift)
    // Memory first, so that the file does not grow for a value that fails.
    let memory = try allocateValue(pages: pages)
    do { run.first = try allocator.allocateRun(pages) } catch {
      memory.deallocate()
      throw error
    }
    memset(memory + length, 0, pages * geometry.pageSize - length)
    scratch.addOverflow(run.first, .init(memory: memory, pages: pages, valueLength: length))
    fill(memory)
    run.checksum = ValueChecksum.of(memory, length)
    return run
  }

  /// Frees the entry's overflow run, if it has one.
  @inline(__always) func discardOverflow(_ leaf: LeafPage, _ i: Int) throws(DatabaseError) {
    guard let run = leaf.overflow(at: leaf.recordOffset(i, count: leaf.count)), !mutant(.replacedValueKept) else {
      return
    }
    if !releaseScratch(run) { try free(run) }
  }

  /// Frees a run that is still in scratch memory. Returns false if the run is in the file.
  func releaseScratch(_ run: OverflowReference) -> Bool {
    guard let scratchRun = scratch.removeOverflow(run.first) else { return false }
    allocator.release(run.first, count: scratchRun.pages)
    return true
  }

  /// Frees a run in the file without reading it.
  func free(_ run: OverflowReference) throws(DatabaseError) {
    try free(run.first, count: run.checkedPages(shift: geometry.shift, limit: scratch.fileLimit), born: run.born)
  }
}
