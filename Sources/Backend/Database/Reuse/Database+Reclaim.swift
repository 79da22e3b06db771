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
    writer.reclaimer.reclaim(epochs: mutant(.reclaimsWithoutAsking) ? [] : writer.epochs.ascending) {
      release($0.first, count: Int($0.count))
    }
    if store.hasOldMappings, !isOldMappingNeeded(writer) || mutant(.oldPlacesForgottenEarly) {
      store.unmapOldMappings()
    }
  }

  /// Frees those of the replaced pages that no pinned epoch holds. The others wait in the reclaimer.
  func reclaim(replaced pages: [FreedPage], _ writer: inout Writer) {
    for page in pages where writer.reclaimer.add(page, epochs: writer.epochs.ascending) {
      release(page.first, count: Int(page.count))
    }
  }

  /// Whether the visible or a pinned snapshot still refers to a previous mapping of the file.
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
    // Since the barrier after the last publication, readers can only have pinned the published snapshot.
    let needsBarrier = exchange(&writer.needsBarrier, with: false)
    readers.forEachChange(since: &writer.readerPins, needsBarrier: needsBarrier) { _, old, new in
      writer.epochs.move(from: old, to: new)
    }
    findOwnPins(&writer)
    if writer.exporter != nil || !writer.sharedPins.isEmpty { findSharedPins(&writer) }
    writer.epochs.takeEnded { epoch in
      if !mutant(.endedEpochForgotten) { writer.reclaimer.noteEnded(epoch) }
      writer.snapshots.noteEnded(epoch)
    }
    writer.snapshots.recycle { writer.epochs.contains($0) }
  }

  /// The pins of checkpoints, and of the snapshots that readers can begin on.
  private func findOwnPins(_ writer: inout Writer) {
    var pins = InlineArray<4, UInt64?>(repeating: nil)
    pins[0] = mutant(.durableNotPinned) ? nil : writer.checkpoints.durable
    pins[1] = mutant(.checkpointInFlightNotPinned) ? nil : writer.checkpoints.inFlight
    pins[2] = writer.newestTransaction
    pins[3] = writer.hidden == nil || mutant(.visibleNotPinned) ? nil : visibleTransaction
    for i in pins.indices {
      let new = pins[i] ?? ReaderTable.idle
      if writer.ownPins[i] != new { writer.epochs.move(from: exchange(&writer.ownPins[i], with: new), to: new) }
    }
  }

  /// The pins in shared memory. A reader that this misses uses the exported snapshot or a later one.
  private func findSharedPins(_ writer: inout Writer) {
    let participant = writer.exporter?.participant
    writer.epochs.renew(&writer.sharedPins) { participant?.forEachPin($0) }
  }
}
