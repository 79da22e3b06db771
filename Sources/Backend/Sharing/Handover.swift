// What a writer leaves for the next one at the end of its turn.
//
// A checkpoint's bitmap shows every page that its trees do not reach as free, but readers of older snapshots still use some of those.
// So each writer lists, at the end of PATH-shm, the pages that it has kept for readers. The list is valid only for the checkpoint that
// the shared memory names. After a writer that was killed, or that does not take turns, the next one restarts as after a crash.
//
// Writers append to the list, and rewrite it only when most of it is obsolete. An obsolete entry does no harm, because
// no pin can lie between its `born` and `freed` transactions.

import Synchronization

struct Handover {
  private static var listOffset: UInt64 { 8 << 20 }
  /// The first page and the count, `born`, and `freed`.
  private static var entryWords: Int { 3 }

  private let participant: Participant
  private var memory: SharedMemory { participant.memory }

  init(_ participant: Participant) { self.participant = participant }

  private func isValid(checkpoint: UInt64) -> Bool { memory[.handedCheckpoint].relaxed == checkpoint }

  /// Nil unless the previous writer has ended its turn at this checkpoint. Entries are not checked against the file.
  func keptPages(at meta: Meta) -> [FreedPage]? {
    let count = memory[.handedEntries].relaxed
    guard isValid(checkpoint: meta.checkpoint), memory.exported.transaction == meta.transaction,
      count <= Self.entriesMax(runs: meta.pages),
      let words = participant.sharedLock.read(words: Int(count) * Self.entryWords, at: Self.listOffset)
    else { return nil }
    return stride(from: 0, to: words.count, by: Self.entryWords).map {
      FreedPage(
        first: PageID(truncatingIfNeeded: words[$0]), count: UInt32(words[$0] >> 32), born: words[$0 + 1],
        freed: words[$0 + 2])
    }
  }

  private static func entriesMax(runs: UInt64) -> UInt64 { 2 * runs + 256 }

  /// Lists the pages of `reclaimer`, which must hold only pages that readers pin. `continues`: the list already has all
  /// pages that the reclaimer held at the start of this turn. Returns false if the write fails, as on a full disk. The
  /// next writer then restarts as after a crash.
  func write(_ reclaimer: inout Reclaimer, checkpoint: UInt64, continues: Bool) -> Bool {
    var (start, runs) = (memory[.handedEntries].relaxed, reclaimer.takeUnlisted())
    let limit = reclaimer.runCount == 0 ? 0 : Self.entriesMax(runs: UInt64(reclaimer.runCount))
    if !continues || start > limit || start + UInt64(runs.count) > limit {
      (start, runs) = (0, reclaimer.allRuns)
    }
    memory[.handedCheckpoint].pointee.store(0, ordering: .sequentiallyConsistent)
    let words = runs.flatMap { [UInt64($0.first) | UInt64($0.count) << 32, $0.born, $0.freed] }
    guard participant.sharedLock.write(words: words, at: Self.listOffset + start * UInt64(8 * Self.entryWords)) else {
      return false
    }
    memory[.handedEntries].relaxed = start + UInt64(runs.count)
    memory[.handedCheckpoint].pointee.store(checkpoint, ordering: .releasing)
    return true
  }
}
