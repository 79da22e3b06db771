// Writing the open batch to the file, and making its snapshot the published one. Under the writer lock.

import NeedletailThreads
import Synchronization

extension Database {
  /// Writes the batch's pages, and makes the new snapshot the published one.
  func publish() throws(DatabaseError) {
    try land()
    if batch.hasSpilled { release(batch.takeFreedOwn(), &writer) }
    try sealPages()
    do throws(DatabaseError) { try store.publish(sealed.runs) } catch {
      // No snapshot names these pages: where the disk had no room for them, nothing happened.
      if case .noSpace = error { for id in sealed.numbers { release(id, count: 1, &writer) } } else { latch(error) }
      throw error
    }
    publishSnapshot()
    for id in sealed.numbers { writer.free.becameLive(id, count: 1) }
    for (first, run) in batch.scratch.overflows { writer.free.becameLive(first, count: run.pages) }
    if batch.hasSpilled { for id in writer.free.letGoOfAll() { writer.free.becameLive(id, count: 1) } }
    findPinnedEpochs(&writer)
    reclaim(replaced: batch.freed, &writer)
    writer.statistics.batches += 1
  }

  /// Returns when what a spill writes is in the file.
  func land() throws(DatabaseError) {
    guard let flight = batch.scratch.flight, !mutant(.spillsNotAwaited) else { return }
    do throws(DatabaseError) { try flight.land() } catch {
      if case .noSpace = error {} else { latch(error) }
      throw error
    }
  }

  /// Gives the pages that the batch has in memory their places in the file. Afterwards `sealed` has the numbers of the tree
  /// pages, and all that is to be written.
  func sealPages() throws(DatabaseError) {
    let scratch = batch.scratch
    let grows = scratch.pages + writer.free.heldPages > batch.freedPages
    try allocatePages(scratch.liveCount, leaving: grows ? spare : 0)
    sealed.runs.removeAll(keepingCapacity: true)
    scratch.seal(numbers: sealed.numbers) { id, page in
      sealed.runs.append(PageRun(offset: offset(of: id), bytes: .init(start: page, count: geometry.pageSize)))
    }
    for (first, run) in scratch.overflows {
      sealed.runs.append(
        PageRun(offset: offset(of: first), bytes: .init(start: run.memory, count: run.pages * geometry.pageSize)))
    }
    sealed.runs.sort { $0.offset < $1.offset }
    unsynced.withLock { $0.note(sealed.runs) }
    // What we write needs no second look.
    if let verified {
      for id in sealed.numbers { verified.insert(id) }
      for (first, run) in scratch.overflows {
        verified.insert(first)
        if run.pages > 1 { verified.remove(first + 1, count: run.pages - 1) }
      }
    }
    let bytes = UInt64(scratch.pages) << geometry.shift
    writer.bytesSinceCheckpoint += bytes
    writer.statistics.bytesWritten += bytes
  }

  private func publishSnapshot() {
    let new = writer.snapshots.take()
    batch.numberRoots()
    if batch.hasNewNames { writer.names.update(batch.names) }
    writer.version = max(writer.version, batch.version)
    Snapshot.fill(
      new, transaction: batch.transaction, limit: PageID(writer.free.pages), roots: batch.roots, words: batch.words,
      names: writer.names)
    show(new, &writer)
  }

  /// Makes a filled snapshot the published one.
  func show(_ snapshot: SnapshotPointer, _ writer: inout Writer) {
    let old = readers.current
    if old.pointee.base != store.base {
      writer.lastElsewhere = old.pointee.transaction.load(ordering: .relaxed)
    }
    snapshot.pointee.base = store.base
    readers.publish(snapshot)
    writer.snapshots.retire(old)
    // Other processes keep reading the last state after this one has closed.
    if let exporter = writer.exporter, !writer.isClosed {
      exporter.export(snapshot, of: &writer)
    }
  }

  func offset(of id: PageID) -> UInt64 { UInt64(id) << geometry.shift }

  /// Stops all further writing. What an error left on disk is unknown; only opening anew finds out.
  func latch(_ error: DatabaseError) { writer.latch = writer.latch ?? error.description }
}
