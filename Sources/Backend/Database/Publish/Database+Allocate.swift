// Allocating file pages for the open batch, and growing the file for them. Under the role.

extension Database {
  /// Marks the tree as one that grows at its end, and whose entries rarely change until they are removed from its start.
  /// Its pages, except for those on the path to its last entry, then count as lasting (`Regions`). The mark is not saved.
  package func markAppendOnly(_ tree: TreeID) { withRole { $0.appendOnlyTree = tree } }

  /// Lets tests and simulations place pages in small regions. `pages` is a power of two.
  package func useRegions(of pages: Int) { withRole { _ in space.useRegions(of: pages) } }

  /// Allocates `count` pages into `sealed.numbers`, beginning with `lasting` lasting ones. Under the writer lock.
  func allocatePages(_ count: Int, lasting: Int, leaving spare: Int) throws(DatabaseError) {
    if exchange(&writer.hasCheckpointBegun, with: false) { space.forgetTouchedRegions() }
    if growth.wantsSlack(for: count, &writer, &space) { try growIfPossible(.pages(count)) }
    while count + spare > space.available {
      if !space.allowAll() { try grow(by: .pages(count + spare - space.reusablePages)) }
    }
    while writer.appendOnlyTree != nil, growth.wantsRegion(for: count, lasting: lasting, &writer, &space) {
      try growIfPossible(.region)
    }
    let isAllocated = space.allocate(count, lasting: lasting, into: &sealed.numbers)
    precondition(isAllocated)
  }

  private enum Growth {
    /// At least that many.
    case pages(Int)
    case region
  }

  private func growIfPossible(_ amount: Growth) throws(DatabaseError) {
    do throws(DatabaseError) { try grow(by: amount) } catch {
      if writer.latch != nil || mutant(.slackIsNeeded) { throw error }
      growth.noteSlackRejected(checkpoint: writer.checkpoints.number)
    }
  }

  /// If dead readers held pages, this frees those instead, and the caller must try again. Under the writer lock.
  private func grow(by amount: Growth) throws(DatabaseError) {
    try awaitWrite()
    if reclaimFromDeadReaders(&writer) { return }
    do throws(DatabaseError) {
      let pages = if case .pages(let count) = amount { try growth.grow(by: count) } else { try growth.addRegion() }
      space.extend(to: pages)
    } catch {
      // A lack of disk space, address space or memory leaves the file unchanged. After any other error its size is
      // unknown.
      switch error {
      case .noSpace, .reservation, .outOfMemory: break
      default: writer.fail(error)
      }
      throw error
    }
  }

  func allocateRun(_ count: Int) throws(DatabaseError) -> PageID {
    if count > space.layout.runMax { widen() }
    defer { space.narrow() }
    let spare = spare(for: batch.origin)
    while true {
      if count + spare <= space.available, let first = space.allocateRun(count) { return first }
      if space.allowAll() { continue }
      try withWriterLockInBatch { () throws(DatabaseError) in try grow(by: .pages(count + count / 8 + max(8, spare))) }
      batch.raiseLimit(to: PageID(space.pages), base: store.base)
    }
  }

  /// Starts wide groups after the end of the file. First it takes back any tail that a shrink has released but not yet
  /// truncated, because a checkpoint may still have bitmap pages there.
  private func widen() {
    if space.layout.firstWide == nil, !mutant(.widensIntoForgottenEnd) {
      space.extend(to: Int(min(store.size >> geometry.shift, UInt64(dirtyBit))))
      batch.raiseLimit(to: PageID(space.pages), base: store.base)
    }
    space.widen()
  }

  /// Whether the page is published or spilled, and the batch has not replaced it.
  func isLive(_ id: PageID) -> Bool { space.isLive(id) || isHeld(id) }

  /// Whether the batch has spilled the page and not replaced it.
  func isHeld(_ id: PageID) -> Bool { space.isHeld(id) }

  /// Marks pages as replaced by the batch. Returns false, and changes nothing, if one of them is not live.
  func retire(_ first: PageID, count: Int) -> Bool {
    isHeld(first) ? space.releaseHeld(first, count: count) : space.retire(first, count: count)
  }

  /// Undoes `retire`.
  func revive(_ first: PageID, count: Int, isHeld: Bool) {
    if isHeld { space.hold(first, count: count) } else { space.becameLive(first, count: count) }
  }

  /// Waits until the pages of the last spill are in the file, and frees their memory.
  func finishSpill() throws(DatabaseError) {
    guard batch.scratch.spillWrite != nil else { return }
    // A checkpoint may need the writer lock meanwhile. A forked child has no thread to wait for.
    try checkHome()
    try? batch.scratch.spillWrite?.awaitWrite()
    try withWriterLockInBatch { () throws(DatabaseError) in try awaitWrite() }
    batch.endSpill()
  }

  /// Writes that many dirty tree pages and all values to the file, as publication would. The batch then uses them like
  /// published pages. No snapshot, meta page or bitmap refers to them, so they are free after a crash or an abort.
  func spill(treePages: Int) throws(DatabaseError) {
    try withWriterLockInBatch { () throws(DatabaseError) in
      release(batch.takeFreedSpills())
      try sealPages(spilling: treePages)
      writer.batchPhase = .spilled
    }
    for id in sealed.numbers { space.hold(id, count: 1) }
    for (first, run) in batch.scratch.overflows { space.hold(first, count: run.pages) }
    batch.beginSpill(SpillWrite(sealed.runs, to: store), limit: PageID(space.pages), base: store.base)
  }

  /// Throws if the process has forked, or a checkpoint has failed, since the batch began.
  private func withWriterLockInBatch(_ body: () throws(DatabaseError) -> Void) throws(DatabaseError) {
    try checkHome()
    lockWriter()
    defer { unlockWriter() }
    try writer.checkWritable()
    try body()
  }
}
