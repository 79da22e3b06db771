// Writes the open batch to the file and publishes its snapshot. Under the writer lock.

import NeedletailSystem
import Synchronization

extension Database {
  func publish(_ durability: Durability?) throws(DatabaseError) {
    // A checkpoint may have failed since the batch began.
    if !mutant(.commitsAfterFailedCheckpoint) { try writer.checkWritable() }
    try awaitWrite()
    if batch.spillBudget.hasSpilled { release(batch.takeFreedSpills()) }
    try sealPages()
    if writer.appendOnlyTree != nil { announceFilling() }
    do throws(DatabaseError) { try writeSealed(durability) } catch {
      // No snapshot refers to these pages, so a full disk leaves the database unchanged.
      if case .noSpace = error {
        for id in sealed.numbers { release(id, count: 1) }
      } else {
        writer.fail(error)
      }
      throw error
    }
    publishSnapshot(afterSync: durability == .durable)
    writer.published.set(batch.replaced.runs, isLive: false) { ($0.first, $0.count) }
    becameLive(sealed.numbers)
    for (first, run) in batch.scratch.overflows {
      space.becameLive(first, count: run.pages)
      writer.published.set(CollectionOfOne(first), isLive: true) { ($0, UInt32(run.pages)) }
    }
    if batch.spillBudget.hasSpilled { becameLive(space.releaseAllHeld()) }
    findPinnedEpochs(&writer)
    reclaim(replaced: batch.replaced.runs, &writer)
    writer.statistics.batches += 1
  }

  /// Tells the store where the following batches will write.
  private func announceFilling() {
    func rest(of region: Int?) -> RegionRest {
      RegionRest(
        offset: UInt64((region ?? 0) * space.regions.length) << geometry.shift,
        bytes: space.regions.freePages(in: region) << geometry.shift)
    }
    store.expectWrites(rest(of: space.regions.current), rest(of: space.regions.lasting))
  }

  private func becameLive(_ ids: [PageID]) {
    for id in ids { space.becameLive(id, count: 1) }
    writer.published.set(ids, isLive: true) { ($0, 1) }
  }

  /// Waits until the pages of a spill in flight are in the file.
  func awaitWrite() throws(DatabaseError) {
    guard let spillWrite = batch.scratch.spillWrite, !mutant(.spillsNotAwaited) else { return }
    do throws(DatabaseError) { try spillWrite.awaitWrite() } catch {
      if case .noSpace = error {} else { writer.fail(error) }
      throw error
    }
  }

  /// Allocates file pages for the batch's dirty pages, or for the part that it spills. Afterwards `sealed` has the
  /// numbers of the tree pages and all runs to write.
  func sealPages(spilling part: Int? = nil) throws(DatabaseError) {
    try batch.checkRoomToWrite()
    let scratch = batch.scratch
    let grows = scratch.pages + space.heldPages > batch.replaced.pageCount
    let count = part ?? scratch.liveCount
    let lasting = writer.appendOnlyTree.map { min(count, batch.findLastingPages(of: $0)) } ?? 0
    try allocatePages(count, lasting: lasting, leaving: grows ? spare(for: writer.newest) : 0)
    sealed.runs.removeAll(keepingCapacity: true)
    func add(_ id: PageID, _ page: UnsafeMutableRawPointer) {
      sealed.runs.append(PageRun(offset: offset(of: id), bytes: .init(start: page, count: geometry.pageSize)))
    }
    if part == nil {
      scratch.assign(numbers: sealed.numbers, lasting: lasting, body: add)
      batch.catalog.seal(scratch)
    } else {
      batch.sealPart(numbers: sealed.numbers, lasting: writer.appendOnlyTree.map { ($0, lasting) }, body: add)
    }
    for (first, run) in scratch.overflows {
      sealed.runs.append(
        PageRun(offset: offset(of: first), bytes: .init(start: run.memory, count: run.pages * geometry.pageSize)))
    }
    sealed.runs.sort { $0.offset < $1.offset }
    checkpointer.unsynced.withLock { $0.note(sealed.runs) }
    // Pages written by this process need no verification.
    if let verified {
      for id in sealed.numbers { verified.insert(id) }
      for (first, run) in scratch.overflows {
        verified.remove(first, count: run.pages)
        verified.insert(run: first, value: run.memory)
      }
    }
    let bytes = UInt64(sealed.numbers.count + scratch.overflowPages) << geometry.shift
    writer.checkpoints.noteWritten(bytes: bytes)
    writer.statistics.bytesWritten += bytes
  }

  private func publishSnapshot(afterSync: Bool) {
    let new = writer.snapshots.take()
    if batch.catalog.hasNewNames { writer.names.update(batch.catalog.names) }
    Snapshot.fill(
      new, transaction: batch.transaction, limit: PageID(space.pages), roots: batch.catalog.roots,
      words: batch.words, names: writer.names)
    show(new, &writer, afterSync: afterSync)
  }

  func offset(of id: PageID) -> UInt64 { UInt64(id) << geometry.shift }
}
