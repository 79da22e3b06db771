/// Mutex and condition in one, for hand-overs off the read path. Sendable: that is its purpose.
@usableFromInline
package final class Monitor: Sendable {
  @usableFromInline let mutex = PlainMutex()
  private let condition = Condition()

  package init() {}

  @inlinable
  package func locked<R>(_ body: () -> R) -> R {
    mutex.lock()
    defer { mutex.unlock() }
    return body()
  }

  package func lock() { mutex.lock() }

  package func unlock() { mutex.unlock() }

  /// Gives the lock away until a signal; may return without one. Under the lock only, as the next.
  package func wait() { condition.wait(mutex) }

  /// The same, for so long at most: 30 years, if that is more.
  package func wait(atMost_ms: Int) {
    let limit_ms = UInt64(min(max(0, atMost_ms), 1 << 40))
    wait(until_ns: monotonicNanoseconds() + limit_ms * 1_000_000)
  }

  /// The same, until `monotonicNanoseconds` is there at most.
  package func wait(until_ns: UInt64) { _ = condition.wait(mutex, until_ns: until_ns) }

  /// Wakes all who wait.
  package func signal() { condition.signalAll() }
}
