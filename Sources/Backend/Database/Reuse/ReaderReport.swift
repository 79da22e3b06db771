// Reports the readers that prevent page reuse: a snapshot retains all of its pages that writers have since replaced.

import Synchronization

/// A reader whose snapshot is older than the newest published update.
public struct ReaderReport: Sendable, Equatable {
  /// The reader's slot in the reader table, which is constant while the reader exists.
  public var slot: Int
  /// The transaction number of the reader's snapshot.
  public var transaction: UInt64
  /// The bytes in replaced pages that are retained for this reader and for no newer one.
  public var heldBytes: UInt64
  /// The PID of a reader that has joined a shared database, as its own PID namespace numbers it. Nil for the writer's
  /// own readers. The two kinds of readers number their slots separately.
  public var process: Int32?
}

extension Database {
  /// The readers that prevent pages from being reused, oldest first. Waits for an update in progress.
  ///
  /// Readers of the newest snapshot are not listed. A reader that appears in two calls with the same transaction number
  /// has kept its snapshot open between them. In a shared database, only the writer has this list.
  public var readersHoldingBack: [ReaderReport] {
    // A forked child must not take the role, because its holder may exist only in the parent.
    guard home.isHere else { return [] }
    return withRole { writer in
      guard !writer.isClosed, !mode.follows else { return [] }
      let published = visibleTransaction
      var reports: [ReaderReport] = []
      func add(_ slot: Int, _ transaction: UInt64, process: Int32?) {
        guard transaction < published else { return }
        let held = UInt64(writer.reclaimer.pages(heldBy: transaction)) << geometry.shift
        reports.append(ReaderReport(slot: slot, transaction: transaction, heldBytes: held, process: process))
      }
      _ = reclaimFromDeadReaders(&writer)
      readers.forEachPin { add($0, $1, process: nil) }
      if let participant = writer.exporter?.participant {
        participant.forEachPin {
          add($0, $1, process: participant.memory.process(ofBlock: $0 / SharedMemory.blockSlots).pid)
        }
      }
      return reports.sorted { ($0.transaction, $0.slot) < ($1.transaction, $1.slot) }
    }
  }
}
