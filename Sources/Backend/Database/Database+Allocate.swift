// Allocating file pages for the open batch, and growing the file for them. Under the writer lock.

extension Database {
  /// Allocates `count` pages into `sealed.numbers`.
  func allocatePages(_ count: Int, leaving spare: Int) throws(DatabaseError) {
    try addSlack(for: count)
    while true {
      if count + spare <= writer.free.available, writer.free.allocate(count, into: &sealed.numbers) { return }
      if writer.free.allowAll() { continue }
      try grow(by: count + spare - writer.free.reusablePages)
    }
  }

  private func addSlack(for count: Int) throws(DatabaseError) {
    guard growth.wantsSlack(for: count, &writer) else { return }
    do throws(DatabaseError) { try grow(by: count) } catch {
      if writer.latch != nil || mutant(.slackIsNeeded) { throw error }
      growth.noteSlackRejected(checkpoint: writer.checkpoints.number)
    }
  }

  /// Grows the file by at least `count` pages. If dead readers held pages, this frees those instead, and the caller
  /// must try again.
  private func grow(by count: Int) throws(DatabaseError) {
    try checkHome()
    try awaitWrite()
    if reclaimFromDeadReaders(&writer) { return }
    do throws(DatabaseError) {
      let pages = try growth.grow(by: count)
      writer.free.extend(to: pages)
    } catch {
      // A lack of disk or address space leaves the file unchanged. After any other error its size is unknown.
      switch error {
      case .noSpace, .reservation: break
      default: writer.fail(error)
      }
      throw error
    }
  }

  func allocateRun(_ count: Int) throws(DatabaseError) -> PageID {
    if count > writer.free.layout.runMax { widen() }
    defer { writer.free.narrow() }
    while true {
      if count + spare <= writer.free.available, let first = writer.free.allocateRun(count) { return first }
      if writer.free.allowAll() { continue }
      try grow(by: count + count / 8 + max(8, spare))
      batch.raiseLimit(to: PageID(writer.free.pages), base: store.base)
    }
  }

  /// Starts wide groups after the end of the file. First it takes back any tail that a shrink has released but not yet
  /// truncated, because a checkpoint may still have bitmap pages there.
  private func widen() {
    if writer.free.layout.firstWide == nil, !mutant(.widensIntoForgottenEnd) {
      writer.free.extend(to: Int(min(store.size >> geometry.shift, UInt64(dirtyBit))))
      batch.raiseLimit(to: PageID(writer.free.pages), base: store.base)
    }
    writer.free.widen()
  }

  func releaseRun(_ first: PageID, count: Int) { release(first, count: count, &writer) }

  /// Whether the page is published or spilled, and the batch has not replaced it.
  func isLive(_ id: PageID) -> Bool { writer.free.isLive(id) || isHeld(id) }

  /// Whether the batch has spilled the page and not replaced it.
  func isHeld(_ id: PageID) -> Bool { writer.free.isHeld(id) }

  /// Marks pages as replaced by the batch. Returns false, and changes nothing, if one of them is not live.
  func retire(_ first: PageID, count: Int) -> Bool {
    isHeld(first) ? writer.free.releaseHeld(first, count: count) : writer.free.retire(first, count: count)
  }

  /// Undoes `retire`.
  func revive(_ first: PageID, count: Int, isHeld: Bool) {
    if isHeld { writer.free.hold(first, count: count) } else { writer.free.becameLive(first, count: count) }
  }

  /// Writes the batch's dirty pages to the file, as publication would, and frees their memory. The batch then uses them
  /// like published pages. No snapshot, meta page or bitmap refers to them, so they are free after a crash or an abort.
  func spill() throws(DatabaseError) {
    try checkHome()
    try awaitWrite()
    release(batch.takeFreedSpills(), &writer)
    try sealPages()
    for id in sealed.numbers { writer.free.hold(id, count: 1) }
    for (first, run) in batch.scratch.overflows { writer.free.hold(first, count: run.pages) }
    batch.beginSpill(SpillWrite(sealed.runs, to: store), limit: PageID(writer.free.pages), base: store.base)
  }
}
