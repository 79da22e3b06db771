// Giving the file's end back to the file system, beside readers and writers.
//
//   1. no page is given out from the goal on
//   2. what lives there moves down, some pages a batch
//   3. a checkpoint; then neither the published nor the durable snapshot needs the end, and when no reader does either,
//      all of it is reusable
//   4. the end is forgotten, and two checkpoints follow: now both meta pages name the shorter file, so that whichever a
//      recovery finds is content with it
//   5. the file is cut
// Whoever needs space meanwhile takes the end back (1 is undone by `allocate`, 4 by growing), and the file stays as
// it is. A crash between any two of these leaves a database with a longer file than it needs.

import CNeedletail
import Glibc
import NeedletailThreads

/// The result of `Database.shrink(while:)`.
public struct ShrinkReport: Sendable, Equatable {
  /// Whether the file shrank and, if not, why.
  public enum Outcome: Sendable, Equatable {
    /// The file was truncated.
    case shrunk
    /// Less than 2 MiB could be reclaimed.
    case compact
    /// A reader or a concurrent checkpoint still needs pages at the end of the file. Try again later.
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

  /// The same, waiting for readers that need the end for so long at most.
  package func shrink(readers_ms: Int, while goesOn: () -> Bool) throws(DatabaseError) -> ShrinkReport {
    try checkOutside()
    shrinkLock.lock()
    defer { shrinkLock.unlock() }
    let before = withWriter { $0.isClosed ? 0 : store.size }
    func report(_ outcome: ShrinkReport.Outcome) -> ShrinkReport {
      ShrinkReport(outcome: outcome, before: before, after: withWriter { $0.isClosed ? 0 : store.size })
    }
    withWriter { $0.isShrinking = true }
    defer {
      withWriter {
        $0.isShrinking = false
        $0.free.allowAll()
      }
    }
    // What only the last checkpoint needs is in the way.
    try checkpoint()
    var outcome = ShrinkReport.Outcome.compact
    var floor = 0
    while let goal = try beginShrink(floor: floor) {
      outcome = try shrink(to: goal, readers_ms: readers_ms, goesOn)
      if outcome != .needed { break }
      // Free pages that lie apart are of no use to long values: settle for half.
      floor = withWriter { (goal + $0.free.pages) / 2 }
    }
    return report(outcome)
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

  /// Step 1: the first page beyond the file to be, `floor` at least; nil when the file would hardly be shorter.
  private func beginShrink(floor: Int) throws(DatabaseError) -> Int? {
    try withWriter { (writer) throws(DatabaseError) in
      if writer.isClosed { throw .closed }
      if let cause = writer.latch { throw .latched(cause: cause) }
      if !reclaimFromDeparted(&writer) { reclaim(&writer) }
      let pageSize = geometry.pageSize
      let step = 2 << 20
      // Room for bitmap pages, and for what batches replace before they can use it again.
      let wanted = max(floor, writer.free.livePages + writer.free.livePages / 8 + 8 * writer.free.groups + 64)
      let goal = (wanted * pageSize + step - 1) / step * step / pageSize
      guard goal + step / pageSize <= writer.free.pages else { return nil }
      writer.free.forbid(from: goal)
      return goal
    }
  }

  private func isEndForbidden(_ goal: Int) -> Bool { withWriter { $0.free.allowed == goal } }

  private static let movesPerBatch = 128

  /// False when told to stop.
  private func moveTail(_ goal: PageID, _ goesOn: () -> Bool) throws(DatabaseError) -> Bool {
    var position = Int(goal)
    while isEndForbidden(Int(goal)) {
      let pages = withWriter { $0.free.livePages(from: position, atMost: Self.movesPerBatch) }
      guard let last = pages.last else { break }
      guard goesOn() else { return false }
      try moveSome { (batch) throws(DatabaseError) in for page in pages { try batch.move(page) } }
      position = Int(last) + 1
    }
    // What still lives there are values.
    guard withWriter({ !$0.free.livePages(from: Int(goal), atMost: 1).isEmpty }) else { return true }
    for tree in 0..<withWriter({ $0.names.list.count }) {
      var key: [UInt8]? = []
      while let from = key, isEndForbidden(Int(goal)) {
        guard goesOn() else { return false }
        try moveSome { (batch) throws(DatabaseError) in
          key = try batch.moveValues(TreeID(UInt8(tree)), reaching: goal, from: from)
        }
      }
    }
    return true
  }

  /// One batch of moves. What moves replace is free only after a checkpoint: there is one before free pages run out.
  private func moveSome(_ body: (WriteBatch) throws(DatabaseError) -> Void) throws(DatabaseError) {
    do {
      try pausing { try write(body) }
    } catch let error as DatabaseError {
      throw error
    } catch {
      // Nothing else is thrown inside.
      throw .io(operation: "shrink", errno: 0, offset: 0)
    }
    let isShort = withWriter { $0.bytesSinceCheckpoint > UInt64($0.free.available) << geometry.shift }
    if isShort { try checkpoint() }
  }

  /// Half of the time is the other writers'.
  private func pausing<R, E: Error>(_ body: () throws(E) -> R) throws(E) -> R {
    let begun = monotonicNanoseconds()
    let result = try body()
    pauseThread(after_ns: monotonicNanoseconds() - begun)
    return result
  }

  /// Step 4, if nothing needs the end any more. The snapshot published here knows the new end.
  private func forgetTail(_ goal: Int) -> Bool {
    withWriter { writer in
      if !reclaimFromDeparted(&writer) { reclaim(&writer) }
      guard writer.latch == nil, !writer.isClosed, writer.free.forget(from: goal) else { return false }
      republish(&writer, transaction: readers.current.pointee.transaction.load(ordering: .relaxed) + 1)
      return true
    }
  }

  /// Step 5.
  private func cut(_ goal: Int, _ goesOn: () -> Bool) throws(DatabaseError) -> ShrinkReport.Outcome {
    while let excess = try pausing({ () throws(DatabaseError) in try cutSome(goal) }) {
      if excess == 0 { return .shrunk }
      guard goesOn() else { return .stopped }
    }
    return .needed
  }

  /// Writers wait while the kernel frees the cached pages and the blocks of a truncated end.
  private static let cutBytesMax: UInt64 = 32 << 20

  /// The bytes that are still to be cut; nil where the file has grown again.
  private func cutSome(_ goal: Int) throws(DatabaseError) -> UInt64? {
    try withWriter { (writer) throws(DatabaseError) -> UInt64? in
      guard writer.latch == nil, !writer.isClosed, writer.free.pages == goal else { return nil }
      let end = UInt64(goal) << geometry.shift
      let size = max(end, store.size - min(store.size, Self.cutBytesMax))
      do throws(DatabaseError) { try store.truncate(to: size) } catch {
        writer.latch = writer.latch ?? error.description
        throw error
      }
      noteStatistics(&writer)
      return size - end
    }
  }
}
