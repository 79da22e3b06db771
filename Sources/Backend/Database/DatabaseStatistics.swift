// Figures about a database, for metrics and people.
import Synchronization

/// The space usage of a database, and its activity since it was opened.
public struct DatabaseStatistics: Sendable, Equatable {
  /// The file size in bytes.
  public var fileBytes: UInt64 = 0
  /// The bytes in pages that hold live data.
  public var liveBytes: UInt64 = 0
  /// The bytes in replaced pages that a reader or a checkpoint still needs.
  public var pendingBytes: UInt64 = 0
  /// The bytes in free pages that can be reused.
  public var reusableBytes: UInt64 = 0
  /// The number of updates that changed data.
  public var batches: UInt64 = 0
  /// The number of checkpoints, each of which makes all published updates durable. Concurrent durable updates share
  /// one.
  public var checkpoints: UInt64 = 0
  /// The bytes in pages written by updates.
  public var bytesWritten: UInt64 = 0
  /// The transaction number of the newest published update.
  public var transaction: UInt64 = 0
  /// The transaction number of the oldest open snapshot, or `transaction` if none is open. In a shared
  /// database, the snapshots of all processes count.
  public var oldestPinned: UInt64 = 0
  /// The number of open snapshots of this `Database`.
  public var readers = 0
}

/// What a database takes, as its last batch or shrink left it. Any thread reads it, without a lock.
package final class DatabaseSizes: Sendable {
  private let file = Atomic<UInt64>(0)
  private let live = Atomic<UInt64>(0)

  package var fileBytes: UInt64 { file.load(ordering: .relaxed) }
  /// Bytes of pages that hold live data.
  package var liveBytes: UInt64 { live.load(ordering: .relaxed) }

  /// Under the writer lock.
  func note(fileBytes: UInt64, liveBytes: UInt64) {
    file.store(fileBytes, ordering: .relaxed)
    live.store(liveBytes, ordering: .relaxed)
  }
}

extension Database {
  /// The page size of this file, in bytes.
  public var pageSize: Int { geometry.pageSize }

  /// See `PageStore.dirtiedBytes`.
  package var dirtiedBytes: UInt64 { store.dirtiedBytes }

  /// The statistics as of the last completed update or checkpoint. Does not wait for one in progress.
  public var statistics: DatabaseStatistics {
    var figures = noted.withLock { $0 }
    guard !readers.isClosing else { return figures }
    if let memory = readers.follower?.participant.memory, home.isHere { noteExported(memory, &figures) }
    let pinned = readers.pinned()
    figures.oldestPinned = min(pinned.min() ?? figures.transaction, figures.transaction)
    readers.participant?.memory.forEachPin { figures.oldestPinned = min(figures.oldestPinned, $1) }
    figures.readers = pinned.count
    return figures
  }

  /// The figures of a writer in another process.
  private func noteExported(_ memory: SharedMemory, _ figures: inout DatabaseStatistics) {
    let exported = memory.exported
    figures.transaction = exported.transaction
    figures.fileBytes = UInt64(exported.limit) << geometry.shift
    figures.liveBytes = min(memory[.livePages].relaxed << geometry.shift, figures.fileBytes)
    figures.pendingBytes = min(memory[.pendingPages].relaxed << geometry.shift, figures.fileBytes - figures.liveBytes)
    // This includes the few meta and bitmap pages.
    figures.reusableBytes = figures.fileBytes - figures.liveBytes - figures.pendingBytes
    sizes.note(fileBytes: figures.fileBytes, liveBytes: figures.liveBytes)
  }

  /// Under the writer lock. Changes nothing of the writer's: lent as `inout`, since borrowing what a class holds copies it.
  func noteStatistics(_ writer: inout Writer) {
    var figures = writer.statistics
    let shift = geometry.shift
    figures.fileBytes = writer.isClosed ? 0 : store.size
    figures.liveBytes = UInt64(writer.free.livePages) << shift
    figures.pendingBytes = UInt64(writer.reclaimer.pendingPages) << shift
    figures.reusableBytes = UInt64(writer.free.reusablePages) << shift
    figures.transaction = readers.current.pointee.transaction.load(ordering: .relaxed)
    noted.withLock { $0 = figures }
    if let exporter = writer.exporter { exporter.report(livePages: writer.free.livePages, writer.reclaimer) }
    sizes.note(fileBytes: figures.fileBytes, liveBytes: figures.liveBytes)
  }
}
