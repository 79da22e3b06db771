// Shrinks the file, concurrently with readers and writers.
//
//   1. Allocation is restricted to the pages below the goal.
//   2. The live pages in the tail move down, a few in each batch.
//   3. After a checkpoint, only readers can need the tail. When none does, all of it is reusable.
//   4. The tail is removed from the free space, and two checkpoints follow. Both meta pages then state the shorter
//      size, so recovery can use either.
//   5. The file is truncated.
// A writer that needs space meanwhile takes the tail back (`allocatePages` undoes step 1, and growth undoes step 4),
// and the file keeps its size. A crash between two steps leaves a valid file that is longer than necessary.

import Glibc
import NeedletailSystem

/// The result of `Database.shrink(while:)`.
public struct ShrinkReport: Sendable, Equatable {
  /// Whether the file shrank and, if not, why.
  public enum Outcome: Sendable, Equatable {
    /// The file was truncated.
    case shrunk
    /// Less than 2 MiB could be reclaimed.
    case compact
    /// A reader or a concurrent checkpoint still needs pages that the shrink must reuse or remove. Try again later.
    case held
    /// Writers needed the space.
    case needed
    /// The caller's closure returned false.
    case stopped
  }
  /// Whether the file shrank and, if not, why.
  public var outcome: Outcome
  /// The file size before the call, in bytes.
  public var before: UInt64
  /// The file size after the call, in bytes.
  public var after: UInt64
}

extension Database {
  /// Truncates the file to the size of its live data, plus one eighth as free space for writers.
  ///
  /// Reads and writes continue meanwhile. Pages are moved in batches: a writer waits for at most one batch, and the
  /// call pauses after each batch for as long as the batch took. Each live page beyond the new end is copied. If large
  /// values are stored there, the trees are also traversed.
  ///
  /// `goesOn` is called before each batch and returns false to stop. Throws `io`, `latched`, `closed` or `corrupt`.
  @discardableResult
  public func shrink(while goesOn: () -> Bool = { true }) throws(DatabaseError) -> ShrinkReport {
    try shrink(readers_ms: 0, while: goesOn)
  }

  /// As `shrink(while:)`, but waits up to `readers_ms` for readers that need the tail or the space before it.
  package func shrink(readers_ms: Int, while goesOn: () -> Bool) throws(DatabaseError) -> ShrinkReport {
    try checkOutsideUpdate()
    growth.shrinkLock.lock()
    defer { growth.shrinkLock.unlock() }
    if let turns { try reserveTurn(turns, until: .max) }
    defer {
      if mode == .turnWriter {
        withRole { writer in
          writer.turn.reservations -= 1
          endTurnIfIdle(&writer)
          scheduleSync(&writer)
        }
      }
    }
    let before = withRole { $0.isClosed ? 0 : store.size }
    func report(_ outcome: ShrinkReport.Outcome) -> ShrinkReport {
      ShrinkReport(outcome: outcome, before: before, after: withRole { $0.isClosed ? 0 : store.size })
    }
    withRole { _ in growth.setShrinking(true) }
    defer {
      withRole { _ in
        growth.setShrinking(false)
        space.allowAll()
      }
    }
    // Frees the pages that only the durable checkpoint holds.
    try checkpoint()
    return report(try shrinkFarthest(readers_ms: readers_ms, goesOn))
  }

  private func shrinkFarthest(readers_ms: Int, _ goesOn: () -> Bool) throws(DatabaseError) -> ShrinkReport.Outcome {
    var outcome = ShrinkReport.Outcome.compact
    var floor = 0
    var left_ms = readers_ms
    while let goal = try beginShrink(floor: floor) {
      if doReadersHoldRoom(below: goal) {
        withRole { _ in _ = space.allowAll() }
        guard goesOn() else { return .stopped }
        if left_ms > 0 {
          usleep(20_000)
          left_ms -= 20
          continue
        }
        outcome = .held
      } else {
        outcome = try shrink(to: goal, readers_ms: outcome == .held ? 0 : readers_ms, goesOn)
        if outcome != .needed { break }
      }
      // Overflow values cannot use scattered free pages. Retry with half of the reduction.
      floor = withRole { _ in (goal + space.pages) / 2 }
    }
    return outcome
  }

  /// Whether the tail's live pages do not fit below `goal`, while readers keep pages from being reused.
  private func doReadersHoldRoom(below goal: Int) -> Bool {
    withRole { writer in
      !writer.reclaimer.waitsOnly(for: writer.checkpoints.durable, writer.checkpoints.inFlight)
        && space.liveCount(from: goal) > space.available
    }
  }

  private func shrink(
    to goal: Int, readers_ms: Int, _ goesOn: () -> Bool
  ) throws(DatabaseError) -> ShrinkReport.Outcome {
    do throws(DatabaseError) {
      guard try moveTail(PageID(goal), goesOn) else { return .stopped }
    } catch {
      if case .noSpace = error { return .needed }
      throw error
    }
    guard isEndForbidden(goal) else { return .needed }
    try checkpoint()
    var left_ms = readers_ms
    while !forgetTail(goal) {
      guard isEndForbidden(goal) else { return .needed }
      guard left_ms > 0, goesOn() else { return .held }
      usleep(5_000)
      left_ms -= 5
    }
    try checkpoint()
    if !mutant(.cutAfterOneCheckpoint) { try checkpoint(force: true) }
    return try cut(goal, goesOn)
  }

  /// Step 1. Returns the new page count, at least `floor`, or nil if the file would barely shrink.
  private func beginShrink(floor: Int) throws(DatabaseError) -> Int? {
    try withRole { (writer) throws(DatabaseError) in
      try writer.checkWritable()
      if !reclaimFromDeadReaders(&writer) { reclaim(&writer) }
      let pageSize = geometry.pageSize
      let step = 2 << 20
      // Leaves space for bitmap pages, and for replaced pages that are not yet reusable.
      let wanted = max(floor, space.livePages + space.livePages / 8 + 8 * space.groups + 64)
      let goal = (wanted * pageSize + step - 1) / step * step / pageSize
      guard goal + step / pageSize <= space.pages else { return nil }
      space.forbid(from: goal)
      return goal
    }
  }

  private func isEndForbidden(_ goal: Int) -> Bool { withRole { _ in space.allowed == goal } }

  private static let movesPerBatch = 128

  /// Step 2. Returns false if the caller stopped it.
  private func moveTail(_ goal: PageID, _ goesOn: () -> Bool) throws(DatabaseError) -> Bool {
    var position = Int(goal)
    while isEndForbidden(Int(goal)) {
      let pages = withRole { _ in space.livePages(from: position, atMost: Self.movesPerBatch) }
      guard let last = pages.last else { break }
      guard goesOn() else { return false }
      try moveBatch { (batch) throws(DatabaseError) in for page in pages { try batch.move(page) } }
      position = Int(last) + 1
    }
    // The remaining live pages have no key, or hold overflow values.
    let isDone = try traverse(goal, goesOn) { (batch, tree, key) throws(DatabaseError) in
      mutant(.keylessPagesStay) ? nil : try batch.moveKeylessPages(tree, reaching: goal, from: key)
    }
    guard isDone else { return false }
    return try traverse(goal, goesOn) { (batch, tree, key) throws(DatabaseError) in
      try batch.moveValues(tree, reaching: goal, from: key)
    }
  }

  /// Passes through all trees in batches, unless the tail has no live page. `move` returns the key to continue with.
  private func traverse(
    _ goal: PageID, _ goesOn: () -> Bool, _ move: (WriteBatch, TreeID, [UInt8]) throws(DatabaseError) -> [UInt8]?
  ) throws(DatabaseError) -> Bool {
    guard withRole({ _ in !space.livePages(from: Int(goal), atMost: 1).isEmpty }) else { return true }
    for tree in 0..<withRole({ $0.names.list.count }) {
      var key: [UInt8]? = []
      while let from = key, isEndForbidden(Int(goal)) {
        guard goesOn() else { return false }
        try moveBatch { (batch) throws(DatabaseError) in key = try move(batch, TreeID(UInt8(tree)), from) }
      }
    }
    return true
  }

  /// Runs one batch of moves, and then a checkpoint if free pages are running short. Replaced pages become free only
  /// after a checkpoint.
  private func moveBatch(_ body: (WriteBatch) throws(DatabaseError) -> Void) throws(DatabaseError) {
    do {
      try pausing { try write(body) }
    } catch let error as DatabaseError {
      throw error
    } catch {
      // Unreachable: `body` throws only `DatabaseError`.
      throw .io(operation: "shrink", errno: 0, offset: 0)
    }
    let isShort = withRole { $0.checkpoints.unsavedBytes > UInt64(space.available) << geometry.shift }
    if isShort { try checkpoint() }
  }

  /// Runs `body` and then sleeps for as long as it took, which leaves half of the time to other writers.
  private func pausing<R, E: Error>(_ body: () throws(E) -> R) throws(E) -> R {
    let begun = monotonicNanoseconds()
    let result = try body()
    pauseThread(after_ns: monotonicNanoseconds() - begun)
    return result
  }

  /// Step 4, if nothing needs the tail any more. Publishes a snapshot with the new page count.
  private func forgetTail(_ goal: Int) -> Bool {
    withRole { writer in
      if !reclaimFromDeadReaders(&writer) { reclaim(&writer) }
      guard writer.latch == nil, !writer.isClosed, space.forget(from: goal) else { return false }
      republish(&writer, transaction: writer.newestTransaction + 1)
      return true
    }
  }

  /// Step 5.
  private func cut(_ goal: Int, _ goesOn: () -> Bool) throws(DatabaseError) -> ShrinkReport.Outcome {
    while let excess = try pausing({ () throws(DatabaseError) in try truncateStep(goal) }) {
      if excess == 0 { return .shrunk }
      guard goesOn() else { return .stopped }
    }
    return .needed
  }

  /// The most that one step truncates, because writers wait while the kernel frees the cached pages and the blocks.
  private static let truncateBytesMax: UInt64 = 32 << 20

  /// Returns the bytes that remain to be truncated, or nil if the file has grown again.
  private func truncateStep(_ goal: Int) throws(DatabaseError) -> UInt64? {
    try withRole { (writer) throws(DatabaseError) -> UInt64? in
      guard writer.latch == nil, !writer.isClosed, space.pages == goal else { return nil }
      let end = UInt64(goal) << geometry.shift
      let size = max(end, store.size - min(store.size, Self.truncateBytesMax))
      do throws(DatabaseError) { try store.truncate(to: size) } catch {
        writer.fail(error)
        throw error
      }
      publishStatistics(&writer)
      return size - end
    }
  }
}
