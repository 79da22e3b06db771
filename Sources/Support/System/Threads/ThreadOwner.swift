import Glibc
import Synchronization

/// Asserts that state is accessed by only one thread. The first thread to check becomes the owner, until `leave`. Free
/// in release builds.
@usableFromInline
package struct ThreadOwner: ~Copyable, Sendable {
  /// 0 while there is no owner.
  private let thread = Atomic<UInt>(0)

  package init() {}

  @inlinable @inline(__always)
  package borrowing func assertHere() { assert(isHere(), "this belongs to another thread") }

  @usableFromInline
  borrowing func isHere() -> Bool {
    let mine = UInt(pthread_self())
    let (exchanged, owner) = thread.compareExchange(expected: 0, desired: mine, ordering: .relaxed)
    return exchanged || owner == mine
  }

  /// Clears the owner after its thread has exited or handed over. The next owner must synchronize with that event.
  package borrowing func leave() { thread.store(0, ordering: .relaxed) }
}
