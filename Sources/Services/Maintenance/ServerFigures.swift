// What a scrape or a status asks of the parts behind locks, sampled about once a second by a thread that may wait, so
// that a reactor never does.
import NeedletailBackend
import NeedletailThreads
import Synchronization

package final class ServerFigures: Sendable {
  /// Not sampled: right at any moment.
  package let sizes: DatabaseSizes
  package let databaseBatches = Atomic<UInt64>(0)
  package let databaseCheckpoints = Atomic<UInt64>(0)
  package let databaseWrittenBytes = Atomic<UInt64>(0)
  package let readers: ReaderWatch

  package init(_ sizes: DatabaseSizes, readers: ReaderWatch = ReaderWatch()) {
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
