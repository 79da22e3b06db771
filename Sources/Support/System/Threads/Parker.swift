// Parks a thread until another wakes it. It needs no descriptor or lock, and waking a running thread needs no system
// call.
//
// A wakeup ends the current sleep or the next one, and several may coalesce. A thread that checks for work after each
// sleep therefore misses none.
//
// The futex word is `awake`, `asleep` or `woken` (a wakeup is pending). Only the owning thread sets `asleep`, and only
// if no wakeup is pending. The kernel checks the word again before it blocks the thread.
import CNeedletail
import Synchronization

/// Sendable: the only state is atomic.
package struct Parker: ~Copyable, @unchecked Sendable {
  private static let awake: UInt32 = 0
  private static let asleep: UInt32 = 1
  private static let woken: UInt32 = 2

  private let word: UnsafeMutablePointer<Atomic<UInt32>>

  package init() {
    word = .allocate(capacity: 1)
    word.initialize(to: Atomic(Parker.awake))
  }

  deinit {
    word.deinitialize(count: 1)
    word.deallocate()
  }

  /// The futex address. An atomic has the same layout as its value.
  private var address: UnsafeMutablePointer<UInt32> {
    UnsafeMutableRawPointer(word).assumingMemoryBound(to: UInt32.self)
  }

  /// Any thread.
  package borrowing func wake() {
    if word.pointee.exchange(Parker.woken, ordering: .acquiringAndReleasing) == Parker.asleep { nt_futex_wake(address) }
  }

  /// Owner only. Sleeps until a wakeup, or until `monotonicNanoseconds` reaches `until_ns`.
  package borrowing func sleep(until_ns: UInt64) {
    let (isAsleep, _) = word.pointee.compareExchange(
      expected: Parker.awake, desired: Parker.asleep, ordering: .acquiringAndReleasing)
    if !isAsleep, mutant(.wakeUpForgotten) { word.pointee.store(Parker.asleep, ordering: .releasing) }
    while word.pointee.load(ordering: .relaxed) == Parker.asleep {
      let now = until_ns == .max ? 0 : monotonicNanoseconds()
      guard now < until_ns else { break }
      let timeout_ns = until_ns == .max ? -1 : Int64(clamping: ClockOffset.wakeTime(for: until_ns) - now)
      nt_futex_wait(address, Parker.asleep, timeout_ns)
    }
    // This also consumes a wakeup that has just arrived. The exchange acquires, so the caller sees its work.
    _ = word.pointee.exchange(Parker.awake, ordering: .acquiringAndReleasing)
  }
}
