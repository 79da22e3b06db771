/// A mutex with a condition variable, for handoffs outside the read path.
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

  /// Releases the lock until a signal. May wake spuriously. All `wait` methods require the lock.
  package func wait() { condition.wait(mutex) }

  /// Waits with a timeout, which is capped at about 35 years.
  package func wait(atMost_ms: Int) {
    let limit_ms = UInt64(min(max(0, atMost_ms), 1 << 40))
    wait(until_ns: monotonicNanoseconds() + limit_ms * 1_000_000)
  }

  /// Waits at most until `monotonicNanoseconds` reaches `until_ns`.
  package func wait(until_ns: UInt64) { _ = condition.wait(mutex, until_ns: until_ns) }

  /// Wakes all waiters.
  package func signal() { condition.signalAll() }
}
