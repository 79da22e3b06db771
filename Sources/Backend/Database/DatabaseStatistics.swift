// Statistics about a database, for metrics and tools.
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

/// The sizes of a database after its last batch or shrink. Any thread may read them without a lock.
package final class DatabaseSizes: Sendable {
  private let file = Atomic<UInt64>(0)
  private let live = Atomic<UInt64>(0)
  private let reusable = Atomic<UInt64>(0)

  package var fileBytes: UInt64 { file.load(ordering: .relaxed) }
  /// Bytes of pages that hold live data.
  package var liveBytes: UInt64 { live.load(ordering: .relaxed) }
  var reusableBytes: UInt64 { reusable.load(ordering: .relaxed) }

  /// Under the writer lock.
  @inline(__always) func note(_ statistics: DatabaseStatistics) {
    file.store(statistics.fileBytes, ordering: .relaxed)
    live.store(statistics.liveBytes, ordering: .relaxed)
    reusable.store(statistics.reusableBytes, ordering: .relaxed)
  }
}

extension Database {
  /// The page size of this file, in bytes.
  public var pageSize: Int { geometry.pageSize }

  /// See `PageStore.dirtiedBytes`.
  package var dirtiedBytes: UInt64 { store.dirtiedBytes }

  /// The statistics as of the last completed update or checkpoint. Does not wait for one in progress.
  public var statistics: DatabaseStatistics {
    var result = noted.withLock { $0 }
    guard !readers.isClosing else { return result }
    if let memory = readers.follower?.participant.memory, home.isHere { fillExportedStatistics(memory, &result) }
    let pinned = readers.pinned()
    result.oldestPinned = min(pinned.min() ?? result.transaction, result.transaction)
    readers.participant?.forEachPin { result.oldestPinned = min(result.oldestPinned, $1) }
    result.readers = pinned.count
    return result
  }

  /// Fills in the statistics of a writer in another process.
  private func fillExportedStatistics(_ memory: SharedMemory, _ result: inout DatabaseStatistics) {
    let exported = memory.exported
    result.transaction = exported.transaction
    result.fileBytes = UInt64(exported.limit) << geometry.shift
    result.liveBytes = min(memory[.livePages].relaxed << geometry.shift, result.fileBytes)
    result.pendingBytes = min(memory[.pendingPages].relaxed << geometry.shift, result.fileBytes - result.liveBytes)
    // This includes the few meta and bitmap pages.
    result.reusableBytes = result.fileBytes - result.liveBytes - result.pendingBytes
    sizes.note(result)
  }

  /// Under the writer lock. `writer` is `inout` only because borrowing it from its class would copy it.
  func publishStatistics(_ writer: inout Writer) {
    var result = writer.statistics
    // The page counts belong to an open batch, and its end publishes them.
    guard writer.batchPhase == .closed else { return noted.withLock { $0.checkpoints = result.checkpoints } }
    let shift = geometry.shift
    result.fileBytes = writer.isClosed ? 0 : store.size
    result.liveBytes = UInt64(space.livePages) << shift
    result.pendingBytes = UInt64(writer.reclaimer.pendingPages) << shift
    result.reusableBytes = UInt64(space.reusablePages) << shift
    result.transaction = writer.newestTransaction
    noted.withLock { $0 = result }
    if let exporter = writer.exporter, mode != .turnWriter || writer.turn.isHeld {
      exporter.report(livePages: space.livePages, writer.reclaimer, pins: writer.sharedPins)
    }
    sizes.note(result)
  }
}
