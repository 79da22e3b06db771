// Who holds old pages back: a reader that stays on a snapshot keeps all that writers have replaced since.

import Synchronization

/// A reader whose snapshot is older than the newest published update.
public struct ReaderReport: Sendable, Equatable {
  /// The reader's slot in the reader table, which is constant while the reader exists.
  public var slot: Int
  /// The transaction number of the reader's snapshot.
  public var transaction: UInt64
  /// The bytes in replaced pages that are retained for this reader and for no newer one.
  public var heldBytes: UInt64
}

extension Database {
  /// The readers that prevent pages from being reused, oldest first. Waits for an update in progress.
  ///
  /// Readers of the newest snapshot are not listed. A reader that appears in two calls with the same transaction number
  /// has kept its snapshot open between them.
  public var readersHoldingBack: [ReaderReport] {
    // In a forked child nobody is left to let go of the lock.
    guard home.isHere else { return [] }
    return withWriter { writer in
      guard !writer.isClosed else { return [] }
      let published = readers.current.pointee.transaction.load(ordering: .relaxed)
      var reports: [ReaderReport] = []
      readers.forEachPin { (slot, transaction) in
        guard transaction < published else { return }
        let held = UInt64(writer.reclaimer.pages(heldBy: transaction)) << geometry.shift
        reports.append(ReaderReport(slot: slot, transaction: transaction, heldBytes: held))
      }
      return reports.sorted { ($0.transaction, $0.slot) < ($1.transaction, $1.slot) }
    }
  }
}
