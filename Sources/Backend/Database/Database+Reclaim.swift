// Finding the pinned epochs, and freeing the pages, snapshots and mappings that none of them needs. Under the writer lock.

import Synchronization

extension Database {
  /// False if the scan after the last batch has left nothing that a reader's departure could free.
  func mayReclaim(_ writer: inout Writer) -> Bool {
    !writer.reclaimer.waitsOnly(for: writer.durable, writer.inFlight) || writer.exporter != nil || store.hasMoved
      || mutant(.reclaimsWithoutAsking)
  }

  /// Frees what no pinned epoch holds any more.
  func reclaim(_ writer: inout Writer) {
    findPinnedEpochs(&writer)
    release(writer.reclaimer.reclaim(epochs: mutant(.reclaimsWithoutAsking) ? [] : writer.epochs), &writer)
    if store.hasMoved, !isOldPlaceNeeded(writer) || mutant(.oldPlacesForgottenEarly) { store.forgetOldPlaces() }
  }

  /// Frees those of the replaced pages that no pinned epoch holds. The others wait in the reclaimer.
  func reclaim(replaced pages: [FreedPage], _ writer: inout Writer) {
    for page in pages where writer.reclaimer.add(page, epochs: writer.epochs) {
      release(page.first, count: Int(page.count), &writer)
    }
  }

  /// Whether a snapshot that is published or pinned says that the store is mapped where it no longer is.
  private func isOldPlaceNeeded(_ writer: borrowing Writer) -> Bool {
    readers.current.pointee.base != store.base || readers.pinned().contains { $0 <= writer.lastElsewhere }
  }

  func release(_ pages: [FreedPage], _ writer: inout Writer) {
    for page in pages { release(page.first, count: Int(page.count), &writer) }
  }

  @inline(__always) func release(_ first: PageID, count: Int, _ writer: inout Writer) {
    writer.free.release(first, count: count)
    store.release(offset: offset(of: first), count: UInt64(count) << geometry.shift)
  }

  /// Renews `writer.epochs`, and recycles the snapshots that none of them holds.
  func findPinnedEpochs(_ writer: inout Writer) {
    var epochs: [UInt64] = []
    swap(&epochs, &writer.epochs)
    defer { swap(&epochs, &writer.epochs) }
    epochs.removeAll(keepingCapacity: true)
    // Without readers, this order is ascending.
    if !mutant(.durableNotPinned) { epochs.append(writer.durable) }
    if let inFlight = writer.inFlight, !mutant(.checkpointInFlightNotPinned) { epochs.append(inFlight) }
    let checkpoints = epochs.count
    readers.forEachPin { (_, epoch) in epochs.append(epoch) }
    if let exporter = writer.exporter {
      exporter.scan()
      for pin in exporter.pins { epochs.append(pin.transaction) }
      if let held = writer.heldForEarlierReleases { epochs.append(held) }
    }
    let hasReaders = epochs.count > checkpoints
    epochs.append(readers.current.pointee.transaction.load(ordering: .relaxed))
    if hasReaders { epochs.sort() }
    writer.snapshots.recycle(epochs: epochs)
  }
}
