// The watch hub's metrics.
import Synchronization

package final class WatchMetrics: Sendable {
  package let streams = Atomic<Int>(0)
  package let watchers = Atomic<Int>(0)
  /// Lagging watchers.
  package let slowWatchers = Atomic<Int>(0)
  /// Streams that wait for their client to read.
  package let pausedStreams = Atomic<Int>(0)
  package let outstandingBytes = Atomic<Int>(0)
  package let events = Atomic<UInt64>(0)
  /// Events that were posted but are not yet in a connection's buffer.
  package let pendingEvents = Atomic<Int>(0)
  /// Catch-up reads from the ring, and from the MVCC history.
  package let ringReads = Atomic<UInt64>(0)
  package let logReads = Atomic<UInt64>(0)
  package let gaps = Atomic<UInt64>(0)

  package init() {}
}
