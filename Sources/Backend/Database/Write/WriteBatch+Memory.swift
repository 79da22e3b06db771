// Makes a lack of memory an error of the batch, instead of a trap.
//
// Values and scratch pages come from `Allocation`, which throws. The batch's lists of pages are Swift arrays, which trap
// if they cannot grow. So whenever the batch has grown by a step, it checks that the process still has room for those
// lists, up to the end of the commit.

extension WriteBatch {
  /// Must precede `newPage`, at a point where the tree is consistent. An error fails the batch, because earlier steps of
  /// the edit may have removed an entry.
  @inline(__always) func reservePages(_ count: Int) throws(DatabaseError) {
    if _slowPath(!scratch.hasRoom(for: count)) { try growScratch(for: count) }
  }

  /// A split adds a page at each level, and a new root.
  func reserveSplit() throws(DatabaseError) { try reservePages(depth + 2) }

  @inline(never) private func growScratch(for count: Int) throws(DatabaseError) {
    do throws(DatabaseError) {
      while !scratch.hasRoom(for: count) { try scratch.grow(leaving: headroom) }
    } catch {
      if !mutant(.lackOfPagesIgnored) { fail(error) }
      throw error
    }
  }

  /// The memory for an overflow run. The caller deallocates it.
  func allocateValue(pages: Int) throws(DatabaseError) -> UnsafeMutableRawPointer {
    let memory = try Allocation.heap(pages * geometry.pageSize)
    let (before, step) = (scratch.overflowPages << geometry.shift, Allocation.smallAllocations / 2)
    guard before / step != (before + pages << geometry.shift) / step else { return memory }
    // Check afterwards, because the allocator may have had the memory already.
    do { try Allocation.checkRoom(headroom) } catch {
      memory.deallocate()
      throw error
    }
    return memory
  }

  /// For a deletion, which frees any number of pages without taking one.
  @inline(__always) func checkRoomToFree() throws(DatabaseError) {
    if _slowPath(replaced.runs.count & 4095 == 4095) { try Allocation.checkRoom(headroom) }
  }

  /// For a spill or a commit. The program may have allocated memory since the batch last grew.
  @inline(__always) func checkRoomToWrite() throws(DatabaseError) {
    if _slowPath(scratch.pages &+ replaced.runs.count > 2048) { try Allocation.checkRoom(headroom) }
  }

  /// An upper bound on what the lists may yet take. An array that grows needs its old and its new storage at once.
  private var headroom: Int {
    Allocation.smallAllocations + 160 * scratch.pages + 96 * replaced.runs.count + 8 * allocator.space.heldPages
  }
}
