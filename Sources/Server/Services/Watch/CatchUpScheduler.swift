// Schedules the reads of lagging watchers, one read at a time, and keeps the recent blocks that can serve them.
import NeedletailMVCC

struct CatchUpScheduler {
  private(set) var ring = EventRing()
  private var queue = LagQueue()
  private var isReading = false

  mutating func record(_ block: EventBlock, bytesMax: Int) { ring.append(block, bytesMax: bytesMax) }

  /// Drops the recent blocks. Revisions up to `floor` must then be read from the MVCC history.
  mutating func resetRing(floor: UInt64) { ring.removeAll(floor: floor) }

  mutating func enqueue(_ watcher: Watcher) {
    watcher.state = .queued
    queue.append(watcher)
  }

  /// Returns nil if a read is in flight, or if no watcher is ready for one. `compacted` is called only for a read.
  mutating func beginRead(membersMax: Int, compacted: () -> UInt64) -> CatchUpJob? {
    guard !isReading, !queue.isEmpty else { return nil }
    let watchers = queue.take(most: membersMax)
    guard let first = watchers.first else { return nil }
    let members = watchers.map { watcher in
      watcher.state = .reading
      return CatchUpMember(watcher)
    }
    isReading = true
    return CatchUpJob(members: members, start: first.position, ring: ring, compacted: compacted(), place: first.place)
  }

  mutating func endRead() {
    assert(isReading, "a result without a read")
    isReading = false
  }
}
