import Glibc
import Synchronization

/// A non-recursive lock that tracks its owner, for callers that lock and unlock in different scopes. Otherwise use
/// `Guarded`.
///
/// Any thread may unlock it. That is why it is a semaphore: only the thread that locked a mutex may unlock it.
/// Unchecked Sendable: the semaphore exists to be shared.
@usableFromInline
package final class Lock: @unchecked Sendable {
  private let semaphore = UnsafeMutablePointer<sem_t>.allocate(capacity: 1)
  /// The owning thread, or 0. Only that thread can read its own ID here. Even after `lock`, odd after `adopt`.
  private let owner = Atomic<UInt>(0)

  package init() { sem_init(semaphore, 0, 1) }

  deinit {
    sem_destroy(semaphore)
    semaphore.deallocate()
  }

  @usableFromInline package var isMine: Bool {
    let owner = owner.load(ordering: .relaxed)
    return owner == (owner & 1 == 0 ? UInt(pthread_self()) : Self.uniqueThreadID)
  }

  @usableFromInline package func lock() {
    // It fails only if a signal interrupts it.
    while sem_wait(semaphore) != 0 {}
    owner.store(UInt(pthread_self()), ordering: .relaxed)
  }

  /// False if another thread holds the lock throughout the timeout.
  package func lock(within_s: Int) -> Bool {
    let end = monotonicNanoseconds() + UInt64(within_s) * 1_000_000_000
    while sem_trywait(semaphore) != 0 {
      guard monotonicNanoseconds() < end else { return false }
      usleep(1_000)
    }
    owner.store(UInt(pthread_self()), ordering: .relaxed)
    return true
  }

  /// Runs `body` under the lock, which the calling thread may already hold.
  @inlinable package func holding<R, E: Error>(_ body: () throws(E) -> R) throws(E) -> R {
    let takes = !isMine
    if takes { lock() }
    defer { if takes { unlock() } }
    return try body()
  }

  /// Makes the calling thread the owner of a lock that is held. The thread may exit without unlocking.
  package func adopt() { owner.store(Self.uniqueThreadID, ordering: .relaxed) }

  @usableFromInline package func unlock() {
    owner.store(0, ordering: .relaxed)
    sem_post(semaphore)
  }

  /// An odd ID that a later thread does not inherit. The next new thread reuses the `pthread_self` of one that has
  /// exited, but not its CPU clock, which glibc derives from the kernel's thread ID without a system call.
  private static var uniqueThreadID: UInt {
    var clock: clockid_t = 0
    pthread_getcpuclockid(pthread_self(), &clock)
    return UInt(UInt32(bitPattern: clock)) << 1 | 1
  }
}
