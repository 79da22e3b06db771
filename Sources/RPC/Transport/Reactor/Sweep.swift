// The schedule and the position of the periodic sweep over a reactor's connections.

struct Sweep {
  /// The period during shutdown.
  static var stoppingPeriod_ms: Int32 { 20 }

  private var due_ms: UInt64 = 0
  private(set) var isRunning = false
  private var nextSlot = 0

  /// Starts a sweep if one is due.
  @inline(__always)
  mutating func begin(now_ms: UInt64, period_ms: Int32, isStopping: Bool) -> Bool {
    guard now_ms >= due_ms else { return false }
    // Make the next sweep due 10 ms before the timer fires. The clock is coarse, and a sweep that is not yet due when
    // the timer fires would wait a whole period.
    due_ms = now_ms + UInt64(isStopping ? Self.stoppingPeriod_ms : period_ms - 10)
    (isRunning, nextSlot) = (true, 0)
    return true
  }

  /// Makes the next batch start a sweep.
  mutating func makeDue(now_ms: UInt64) { due_ms = now_ms }

  /// The next connection to visit. Nil ends the sweep.
  mutating func next(in slots: borrowing ConnectionSlots) -> ConnectionPointer? {
    assert(isRunning)
    let connection = slots.occupied(from: &nextSlot)
    isRunning = connection != nil
    return connection
  }
}
