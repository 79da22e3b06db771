// The writer of a shared database: starting while readers still use an earlier writer's snapshots, and freeing the
// pages that dead readers held.

import Synchronization

extension Database {
  /// Ends `settle`: the new range of transactions is durable, and no page has been allocated.
  func beginExporting(_ participant: Participant, _ writer: inout Writer) {
    let memory = participant.memory
    // Adopt the earlier writer's `usedEnd` before the first export, because this writer may be killed right after it.
    space.raiseUsedEnd(to: memory.exported.usedEnd)
    let exporter = Exporter(participant, follower: readers.follower)
    memory.writerProcess.recordThisProcess()
    if !options.keepsSharedStatus || memory.exported.transaction != writer.checkpoints.recovered {
      SharedStatus(memory: memory).clear()
    }
    exporter.export(Export(readers.current, &space))
    participant.isExporting.store(true, ordering: .releasing)
    exporter.sweep()
    writer.exporter = exporter
    if !mutant(.restartUnprotected) { protectOlderSnapshots(below: space.usedEnd, memory, &writer) }
  }

  /// Withholds the free pages below `limit` from reuse. Recovery has freed every page outside the checkpoint, but
  /// readers of other snapshots may still use any of them. The reclaimer gets these pages as if this writer's first
  /// transaction had replaced them, and releases them when the last of those readers unpins.
  private func protectOlderSnapshots(below limit: Int, _ memory: SharedMemory, _ writer: inout Writer) {
    let first = readers.current.pointee.transaction.load(ordering: .relaxed)
    findPinnedEpochs(&writer)
    guard let oldest = writer.epochs.ascending.first(where: { $0 < first && $0 != writer.checkpoints.recovered }) else {
      return
    }
    // Record the end of the used pages at the first restart after the oldest pin began. That pin keeps only the pages
    // below this end. Otherwise each restart during one long transaction would grow the file.
    if oldest >= memory[.protectedBefore].relaxed {
      memory[.protectedLimit].relaxed = UInt64(limit)
      memory[.protectedBefore].pointee.store(first, ordering: .releasing)
    }
    let border = Int(min(memory[.protectedLimit].relaxed, UInt64(limit)))
    for (pages, born) in [(0..<border, 0), (border..<limit, memory[.protectedBefore].relaxed)] {
      let freed = space.takeAll(in: pages).map {
        FreedPage(first: PageID($0.lowerBound), count: UInt32($0.count), born: born, freed: first)
      }
      reclaim(replaced: freed, &writer)
    }
  }

  /// Called before an update. At most once a second, it sweeps dead readers.
  @inline(never) func checkReaders(_ exporter: Exporter) {
    if exporter.isSweepDue() { _ = reclaimFromDeadReaders(&writer) }
  }

  /// Frees the pages pinned by dead readers. False if no pin has ended.
  func reclaimFromDeadReaders(_ writer: inout Writer) -> Bool {
    guard let exporter = writer.exporter, !writer.isClosed, exporter.sweep() else { return false }
    reclaim(&writer)
    return true
  }
}
