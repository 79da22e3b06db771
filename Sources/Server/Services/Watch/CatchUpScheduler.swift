// Schedules the reads of lagging watchers, each in one read at a time, and keeps the recent blocks that can serve them.
import NeedletailMVCC

struct CatchUpScheduler {
  private(set) var ring = EventRing()
  private var queue = LagQueue()
  /// The reads in flight on each thread.
  private var reads: [Int]

  init(threads: Int) { reads = Array(repeating: 0, count: threads) }

  mutating func record(_ block: EventBlock, bytesMax: Int) { ring.append(block, bytesMax: bytesMax) }

  /// Drops the recent blocks. Revisions up to `floor` must then be read from the MVCC history.
  mutating func resetRing(floor: UInt64) { ring.removeAll(floor: floor) }

  mutating func enqueue(_ watcher: Watcher) {
    watcher.state = .queued
    queue.append(watcher)
  }

  /// Returns nil if there are as many reads in flight as threads, or if no watcher is ready for one. `compacted` is called only for a read.
  mutating func beginRead(membersMax: Int, compacted: () -> UInt64) -> CatchUpJob? {
    guard !queue.isEmpty, reads.reduce(0, +) < reads.count, let idle = reads.firstIndex(of: 0) else { return nil }
    let watchers = queue.take(most: membersMax)
    guard let first = watchers.first else { return nil }
    let members = watchers.map { watcher in
      watcher.state = .reading
      return CatchUpMember(watcher)
    }
    // Watchers share the snapshot of a large revision, and only one thread at a time may read from it.
    let thread = first.place == nil ? idle : 0
    reads[thread] += 1
    return CatchUpJob(
      members: members, start: first.position, ring: ring, compacted: compacted(), place: first.place, thread: thread)
  }

  mutating func endRead(on thread: Int) {
    assert(reads[thread] > 0, "a result without a read")
    reads[thread] -= 1
  }
}
