// The writer of a shared database: starting under readers that an earlier writer served, and freeing what dead readers held.

import Synchronization

extension Database {
  /// Ends `settle`: the new range of transactions and the shared format are durable, and no page has been allocated.
  func beginExporting(_ participant: Participant, _ writer: inout Writer) {
    let memory = participant.memory
    // The first export must pass this on, because this writer may be killed at once.
    writer.free.raiseUsedEnd(to: memory.exported.usedEnd)
    let exporter = Exporter(participant)
    memory.writerProcess.recordThisProcess()
    memory[.releasesFlock].relaxed = writer.heldForEarlierReleases == nil ? 0 : 1
    exporter.export(readers.current, of: &writer)
    exporter.sweep()
    writer.exporter = exporter
    if !mutant(.restartUnprotected) { protectOlderSnapshots(below: writer.free.usedEnd, memory, &writer) }
  }

  /// Recovery has freed every page outside the checkpoint, but readers of other snapshots may use any of them. The
  /// reclaimer gets them as if this writer's first transaction had replaced them, and releases them with the last such pin.
  private func protectOlderSnapshots(below limit: Int, _ memory: SharedMemory, _ writer: inout Writer) {
    let first = readers.current.pointee.transaction.load(ordering: .relaxed)
    findPinnedEpochs(&writer)
    guard let oldest = writer.epochs.first(where: { $0 < first && $0 != writer.recovered }) else { return }
    // The oldest pin keeps only the pages that had been used at the first restart after it. Otherwise each restart under one
    // long transaction would grow the file.
    if oldest >= memory[.protectedBefore].relaxed {
      memory[.protectedLimit].relaxed = UInt64(limit)
      memory[.protectedBefore].pointee.store(first, ordering: .releasing)
    }
    let border = Int(min(memory[.protectedLimit].relaxed, UInt64(limit)))
    for (pages, born) in [(0..<border, 0), (border..<limit, memory[.protectedBefore].relaxed)] {
      let freed = writer.free.takeAll(in: pages).map {
        FreedPage(first: PageID($0.lowerBound), count: UInt32($0.count), born: born, freed: first)
      }
      reclaim(replaced: freed, &writer)
    }
  }

  /// Before an update.
  @inline(never) func tendReaders(_ exporter: Exporter) throws(DatabaseError) {
    if exporter.isSweepDue() {
      exporter.participant.checkPath()
      _ = reclaimFromDeparted(&writer)
    }
    // Updates would go to a file that nobody can open any more.
    if exporter.participant.isReplaced { throw .replaced }
  }

  /// Frees what dead readers and departed programs of earlier releases held. False if they held nothing.
  func reclaimFromDeparted(_ writer: inout Writer) -> Bool {
    guard let exporter = writer.exporter, !writer.isClosed else { return false }
    let hadPin = exporter.sweep()
    guard endHoldForEarlierReleases(exporter.participant, &writer) || hadPin else { return false }
    reclaim(&writer)
    return true
  }
}
