// Values for metrics and Status that need a lock to read. A thread that may block samples them about once a second, so
// that a reactor never blocks.
import NeedletailBackend
import NeedletailSystem
import Synchronization

package final class ServerMetrics: Sendable {
  /// Always current, not sampled.
  package let sizes: DatabaseSizes
  package let databaseBatches = Atomic<UInt64>(0)
  package let databaseCheckpoints = Atomic<UInt64>(0)
  package let databaseWrittenBytes = Atomic<UInt64>(0)
  package let readers: ReaderMonitor

  package init(_ sizes: DatabaseSizes, readers: ReaderMonitor = ReaderMonitor()) {
    self.sizes = sizes
    self.readers = readers
  }

  package func sample(_ database: Database) {
    let now = database.statistics
    databaseBatches.store(now.batches, ordering: .relaxed)
    databaseCheckpoints.store(now.checkpoints, ordering: .relaxed)
    databaseWrittenBytes.store(database.dirtiedBytes, ordering: .relaxed)
    readers.sample(database, now_ns: monotonicNanoseconds())
  }
}
