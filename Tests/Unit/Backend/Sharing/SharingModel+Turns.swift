// The change of writer in the model: the end of a turn, and the three ways in which the next one begins.
//
// The turn's lock is the kernel's, so turns never overlap. An incarnation that has handed over is "killed" to let the
// next one begin.

extension SharingModel {
  /// What outlasts a turn.
  struct Turns {
    var taken: UInt8 = 0
    /// The pages that the last writer kept for readers, and the checkpoint for which that list is valid.
    var listed = InlineArray<8, Writer.Waiting>(repeating: .init())
    var listedAt: UInt8 = 0
    /// The memory of the first writer's process, and `taken` at the end of its turn. 0 if it never ended its turn.
    var parked = Writer()
    var parkedAt: UInt8 = 0
  }
}

extension SharingModel.State {
  mutating func handOver(_ run: Model.Run) {
    switch writer.phase {
    case .invalidateList:
      turns.listedAt = run.mutant == .listValidEarly ? durable.transaction : 0
      writer.phase = .writeList
    case .writeList:
      turns.listed = writer.waiting
      writer.phase = .validateList
    default:
      turns.listedAt = durable.transaction
      writer.phase = .beginJob
      if writer.life == 0, run.scenario.firstWriterReturns { (turns.parked, turns.parkedAt) = (writer, turns.taken) }
    }
  }

  mutating func beginTurn(_ run: Model.Run, _ events: inout Set<Model.Event>) {
    let returns = turns.parkedAt != 0 && Int(writer.life) + 1 == run.scenario.lives.count
    let resumes = returns && (turns.parkedAt == turns.taken || run.mutant == .alwaysResumed)
    let isListed = turns.listedAt == durable.transaction || turns.listedAt != 0 && run.mutant == .staleListTrusted
    let isExported = memory[.current].transaction == durable.transaction || run.mutant == .unsyncedExportIgnored
    turns.taken += 1
    if resumes {
      events.insert(.resume)
      (turns.parked.life, turns.parked.nextJob) = (writer.life, 0)
      writer = turns.parked
    } else if isListed && isExported {
      adopt(run, &events)
    } else {
      writer.phase = .recover
    }
  }

  /// Continues the checkpoint's transactions. Only the listed pages wait for readers.
  private mutating func adopt(_ run: Model.Run, _ events: inout Set<Model.Event>) {
    let snapshot = durable
    (writer.snapshot, writer.descriptor, writer.phase) = (snapshot, memory[.current].value, .scanBit)
    let isPinned = readers.indices.contains {
      readers[$0].phase == .read && readers[$0].pinned.transaction < snapshot.transaction
    }
    for page in 0..<Int(snapshot.limit)
    where !snapshot.roots.indices.contains(where: { snapshot.roots[$0].page == page }) {
      if run.mutant != .listIgnored { writer.waiting[page] = turns.listed[page] }
      writer.isFree[page] = writer.waiting[page].freed == 0
      if isPinned { events.insert(writer.isFree[page] ? .adoptedFreePageUnderPin : .adoptedHeldPage) }
    }
  }
}
