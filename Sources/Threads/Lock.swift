import Glibc
import Synchronization

/// A lock that knows who has it, for those who lock and unlock apart; `Guarded` is for the others. Not recursive.
///
/// Any thread may unlock it. That is why it is a semaphore: only the thread that locked a mutex may unlock it.
/// Unchecked Sendable: the semaphore exists to be shared.
package final class Lock: @unchecked Sendable {
  private let semaphore = UnsafeMutablePointer<sem_t>.allocate(capacity: 1)
  /// The thread that has it; 0 for none. Only that thread can find itself here. Even after `lock`, odd after `adopt`.
  private let owner = Atomic<UInt>(0)

  package init() { sem_init(semaphore, 0, 1) }

  deinit {
    sem_destroy(semaphore)
    semaphore.deallocate()
  }

  package var isMine: Bool {
    let owner = owner.load(ordering: .relaxed)
    return owner == (owner & 1 == 0 ? UInt(pthread_self()) : Self.lastingThreadID)
  }

  package func lock() {
    // Only a signal makes it fail.
    while sem_wait(semaphore) != 0 {}
    owner.store(UInt(pthread_self()), ordering: .relaxed)
  }

  /// False where another thread keeps it for that long.
  package func lock(within_s: Int) -> Bool {
    let end = monotonicNanoseconds() + UInt64(within_s) * 1_000_000_000
    while sem_trywait(semaphore) != 0 {
      guard monotonicNanoseconds() < end else { return false }
      usleep(1_000)
    }
    owner.store(UInt(pthread_self()), ordering: .relaxed)
    return true
  }

  /// Makes the calling thread the owner of a lock that is held. The thread may exit without unlocking.
  package func adopt() { owner.store(Self.lastingThreadID, ordering: .relaxed) }

  package func unlock() {
    owner.store(0, ordering: .relaxed)
    sem_post(semaphore)
  }

  /// Odd. The next new thread gets the `pthread_self` of one that has exited, but not its CPU clock, which glibc
  /// derives from the kernel's thread ID without a system call.
  private static var lastingThreadID: UInt {
    var clock: clockid_t = 0
    pthread_getcpuclockid(pthread_self(), &clock)
    return UInt(UInt32(bitPattern: clock)) << 1 | 1
  }
}
