// Wrappers for pthread's mutex and condition variable. `Monitor` and `Guarded` are built on them. Use them directly
// when one mutex needs several conditions.
//
// `Synchronization.Mutex` is a slower futex. The thread sanitizer also does not recognize it, because its library is
// not instrumented, and reports races on everything that it guards.
import Glibc

/// A non-recursive mutex at a fixed address. Sendable: it exists to be shared.
@usableFromInline
package struct PlainMutex: ~Copyable, @unchecked Sendable {
  fileprivate let mutex: UnsafeMutablePointer<pthread_mutex_t>

  package init() {
    mutex = .allocate(capacity: 1)
    mutex.initialize(to: pthread_mutex_t())
    pthread_mutex_init(mutex, nil)
  }

  deinit {
    pthread_mutex_destroy(mutex)
    mutex.deallocate()
  }

  @usableFromInline
  package borrowing func lock() { pthread_mutex_lock(mutex) }

  package borrowing func tryLock() -> Bool { pthread_mutex_trylock(mutex) == 0 }

  @usableFromInline
  package borrowing func unlock() { pthread_mutex_unlock(mutex) }
}

/// A condition variable. Sendable: it exists to be shared.
package struct Condition: ~Copyable, @unchecked Sendable {
  private let condition: UnsafeMutablePointer<pthread_cond_t>

  package init() {
    condition = .allocate(capacity: 1)
    condition.initialize(to: pthread_cond_t())
    // Timeouts must not depend on the wall clock.
    var attributes = pthread_condattr_t()
    pthread_condattr_init(&attributes)
    pthread_condattr_setclock(&attributes, CLOCK_MONOTONIC)
    pthread_cond_init(condition, &attributes)
    pthread_condattr_destroy(&attributes)
  }

  deinit {
    pthread_cond_destroy(condition)
    condition.deallocate()
  }

  /// Releases the mutex until a signal. May wake spuriously.
  package borrowing func wait(_ mutex: borrowing PlainMutex) { pthread_cond_wait(condition, mutex.mutex) }

  /// Waits at most until `monotonicNanoseconds` reaches `until_ns`. False on timeout.
  package borrowing func wait(_ mutex: borrowing PlainMutex, until_ns: UInt64) -> Bool {
    let wake_ns = ClockOffset.wakeTime(for: until_ns)
    let kernel_ns = wake_ns - min(wake_ns, ClockOffset.ns)
    var end = timespec(tv_sec: Int(kernel_ns / 1_000_000_000), tv_nsec: Int(kernel_ns % 1_000_000_000))
    return pthread_cond_timedwait(condition, mutex.mutex, &end) == 0 || wake_ns < until_ns
  }

  /// Wakes one waiter.
  package borrowing func signalOne() { pthread_cond_signal(condition) }

  package borrowing func signalAll() { pthread_cond_broadcast(condition) }
}
