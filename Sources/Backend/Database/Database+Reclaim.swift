// Finding the pinned epochs, and freeing the pages, snapshots and mappings that none of them needs.
// Under the writer lock, except for `release`. While a batch is open, only its thread may free pages.

import Synchronization

extension Database {
  /// Whether `reclaim` may find something to free. False in an unshared database if only checkpoints hold pending pages
  /// and no old mapping remains.
  func mayReclaim(_ writer: inout Writer) -> Bool {
    !writer.reclaimer.waitsOnly(for: writer.checkpoints.durable, writer.checkpoints.inFlight) || writer.exporter != nil
      || store.hasOldMappings
      || mutant(.reclaimsWithoutAsking)
  }

  /// Frees the pages and mappings that no pinned epoch needs.
  func reclaim(_ writer: inout Writer) {
    findPinnedEpochs(&writer)
    release(writer.reclaimer.reclaim(epochs: mutant(.reclaimsWithoutAsking) ? [] : writer.epochs))
    if store.hasOldMappings, !isOldMappingNeeded(writer) || mutant(.oldPlacesForgottenEarly) {
      store.unmapOldMappings()
    }
  }

  /// Frees those of the replaced pages that no pinned epoch holds. The others wait in the reclaimer.
  func reclaim(replaced pages: [FreedPage], _ writer: inout Writer) {
    for page in pages where writer.reclaimer.add(page, epochs: writer.epochs) {
      release(page.first, count: Int(page.count))
    }
  }

  /// Whether a published or pinned snapshot still refers to a previous mapping of the file.
  private func isOldMappingNeeded(_ writer: borrowing Writer) -> Bool {
    readers.current.pointee.base != store.base || readers.pinned().contains { $0 <= writer.lastWithOldMapping }
  }

  func release(_ pages: [FreedPage]) {
    for page in pages { release(page.first, count: Int(page.count)) }
  }

  @inline(__always) func release(_ first: PageID, count: Int) {
    space.release(first, count: count)
    store.release(offset: offset(of: first), count: UInt64(count) << geometry.shift)
  }

  /// Renews `writer.epochs`, and recycles the snapshots that none of them holds.
  func findPinnedEpochs(_ writer: inout Writer) {
    var epochs: [UInt64] = []
    swap(&epochs, &writer.epochs)
    defer { swap(&epochs, &writer.epochs) }
    epochs.removeAll(keepingCapacity: true)
    // Durable, in flight, published: this order is ascending, so only readers' pins make a sort necessary.
    if !mutant(.durableNotPinned) { epochs.append(writer.checkpoints.durable) }
    if let inFlight = writer.checkpoints.inFlight, !mutant(.checkpointInFlightNotPinned) { epochs.append(inFlight) }
    let checkpoints = epochs.count
    readers.forEachPin { (_, epoch) in epochs.append(epoch) }
    if let exporter = writer.exporter {
      // Readers can begin on the previous export until a checkpoint replaces it.
      if exporter.deferred != nil, !mutant(.previousExportNotPinned) { epochs.append(exporter.exportedTransaction) }
      exporter.scan()
      for pin in exporter.pins { epochs.append(pin.transaction) }
      if let held = writer.sharedFormat.heldForEarlierReleases { epochs.append(held) }
    }
    let hasReaders = epochs.count > checkpoints
    epochs.append(readers.current.pointee.transaction.load(ordering: .relaxed))
    if hasReaders { epochs.sort() }
    writer.snapshots.recycle(epochs: epochs)
  }
}
