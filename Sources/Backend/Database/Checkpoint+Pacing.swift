// Syncing a checkpoint's pages in steps.
//
// One `fdatasync` queues all dirty pages at the device, and a write-ahead log on the same disk waits behind them. A paced
// checkpoint syncs about 2 MiB at a time and pauses in between, so a log write waits for one step at most. Each step is
// durable by itself. No `fdatasync` follows, because it would also write everything that was published during the steps.

import NeedletailThreads

extension Database {
  /// Called between two steps with the duration of the first. It returns when the next may begin. False: all the rest is to
  /// be synced at once.
  package typealias CheckpointPause = @Sendable (_ step_ns: UInt64) -> Bool

  /// Every later checkpoint is paced by `pause`; with nil, none is.
  package func paceCheckpoints(_ pause: CheckpointPause?) {
    checkpointLock.lock()
    defer { checkpointLock.unlock() }
    checkpointPause = pause
  }

  /// A checkpoint of so few steps delays the log only briefly, and one sync is cheaper than several.
  private static var unpacedStepsMax: Int { 4 }

  /// Makes the pages of the checkpoint in flight durable. True if it has left newer pages unsynced on purpose.
  func syncPages(of meta: Meta) throws(DatabaseError) -> Bool {
    let ranges = checkpointPause == nil ? [] : rangesToSync(size: meta.pages << geometry.shift)
    guard let pause = checkpointPause, ranges.count > Self.unpacedStepsMax else {
      try store.sync()
      return false
    }
    for range in ranges {
      let begun_ns = monotonicNanoseconds()
      // The kernel reports a writeback error only once, so a later step would succeed.
      do { try store.sync(range: range) } catch { if !mutant(.stepErrorIgnored) { throw error } }
      guard range == ranges.last || pause(monotonicNanoseconds() - begun_ns) else {
        try store.sync()
        return false
      }
    }
    return true
  }

  private func rangesToSync(size: UInt64) -> [Range<UInt64>] {
    unsynced.withLock { regions in
      // The meta page names the file's size, which only a sync of the last byte is sure to make durable.
      if !mutant(.pacedSizeNotSynced) { regions.noteForCheckpoint(offset: size - 1, count: 1) }
      return regions
    }.checkpointSteps(size: size)
  }
}
