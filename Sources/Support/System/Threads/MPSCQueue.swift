// An intrusive, lock-free queue with many producers and a single consumer.
//
// It is a stack whose head is swapped atomically. The producer provides a message's memory, whose first word is the
// link, so a push never allocates or blocks. The consumer takes the whole stack with one exchange and reverses it.
//
// Why it is correct:
// - No message is lost or duplicated. A push replaces only the head that its message links to, and the exchange takes
//   the head with its whole chain.
// - Each producer's messages arrive in order: later ones are higher on the stack, which is then reversed.
// - There is no ABA problem, because messages are never popped singly. A push may see an unchanged head although the
//   stack was taken and the same memory pushed again. That memory is then the top, so the link is still correct.
// - The consumer sees everything written to a message before its push. A push releases and the exchange acquires.
//   Pushes in between are read-modify-writes, which continue the release sequence.
// - No wakeup is lost, and a burst of messages costs one. Only a push onto an empty stack wakes the consumer, and does
//   so after the push. A wakeup ends the current wait or the next one, and the consumer takes the stack after every
//   wait. A push that this exchange misses finds the stack empty and wakes the consumer again.
//
// The wakeup is either a `Parker` or an edge-triggered eventfd that is never read.
import Synchronization

/// A trivial handle: copies refer to the same queue. Sendable: the only shared state is atomic.
@usableFromInline
package struct MPSCQueue: @unchecked Sendable {
  private struct State: ~Copyable {
    let head = Atomic<UInt>(0)
    let consumer = ThreadOwner()
  }

  private let state: UnsafeMutablePointer<State>

  package init() {
    state = .allocate(capacity: 1)
    state.initialize(to: State())
  }

  /// Any thread. The queue owns the message until it is taken, and uses its first word as the link. If the result is
  /// true, the caller must wake the consumer.
  @usableFromInline
  package func push(_ message: UnsafeMutableRawPointer) -> Bool {
    var seen = state.pointee.head.load(ordering: .relaxed)
    message.storeBytes(of: seen, as: UInt.self)
    while true {
      let (exchanged, original) = state.pointee.head.weakCompareExchange(
        expected: seen, desired: UInt(bitPattern: message), successOrdering: .acquiringAndReleasing,
        failureOrdering: .relaxed)
      if exchanged { return seen == 0 }
      seen = original
      if !mutant(.linksToOldHead) { message.storeBytes(of: seen, as: UInt.self) }
    }
  }

  @usableFromInline
  package var isEmpty: Bool { state.pointee.head.load(ordering: .relaxed) == 0 }

  /// Consumer only. Takes all messages and returns the oldest. `next(after:)` returns the others in order.
  @usableFromInline
  package func takeAll() -> UnsafeMutableRawPointer? {
    assertConsumer()
    guard !isEmpty else { return nil }
    var newest = UnsafeMutableRawPointer(bitPattern: state.pointee.head.exchange(0, ordering: .acquiringAndReleasing))
    if mutant(.newestFirst) { return newest }
    var oldest: UnsafeMutableRawPointer?
    while let message = newest {
      newest = MPSCQueue.next(after: message)
      message.storeBytes(of: UInt(bitPattern: oldest), as: UInt.self)
      oldest = message
    }
    return oldest
  }

  /// The successor of a taken message, or nil after the last.
  @inlinable
  package static func next(after message: UnsafeMutableRawPointer) -> UnsafeMutableRawPointer? {
    UnsafeMutableRawPointer(bitPattern: message.load(as: UInt.self))
  }

  /// Asserts that the caller is the consumer's thread.
  @inlinable @inline(__always)
  package func assertConsumer() { assert(isConsumer) }

  @usableFromInline
  var isConsumer: Bool { state.pointee.consumer.isHere() }

  /// Call after the consumer's thread has exited, so that another thread may take the remaining messages.
  package func leave() { state.pointee.consumer.leave() }

  /// All producers must have stopped, and the queue must be empty.
  package func free() {
    state.deinitialize(count: 1)
    state.deallocate()
  }
}
