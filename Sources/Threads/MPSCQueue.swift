// The way of messages from many threads to one: an intrusive, lock-free queue with many producers and a single
// consumer.
//
// It is a stack whose head is swapped atomically. A message is memory of its producer's whose first word is the link,
// so that a push allocates nothing and never waits. The consumer takes the whole stack by one exchange and turns it
// over.
//
// Why it is right:
//   - Nothing is lost, and nothing comes twice. A push replaces just the head that its message links to; the exchange
//     takes the head and all that hangs on it.
//   - Each producer's messages come in its order: a later one lies above an earlier one, and the stack is turned over.
//   - There is no ABA, because nothing is taken off singly. A push may find the head that it saw although the stack was
//     taken meanwhile and the same memory pushed anew: then that is what lies on top, and the link is right.
//   - The consumer sees what was written into a message before it was pushed. A push releases, the exchange acquires,
//     and pushes between the two are read-modify-writes, which carry on what was released before them.
//   - No wake-up is lost, and a burst of messages costs one. Only a push onto an empty stack wakes the consumer, after
//     the push. A wake-up, of whatever kind, ends the wait that is under way, or the next one; and after each wait the
//     consumer takes the stack. A push that this exchange misses finds the stack empty, and wakes the consumer again.
//
// The kinds of wake-up: `Parker`; an eventfd that is watched for edges and never read.
import Synchronization

/// Trivial handle; copies name the same queue. Sendable: the only shared state is atomic.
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

  /// Any thread. The message is the queue's until it is taken, and its first word the link. True: wake the consumer.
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

  /// The consumer only: everything pushed so far, oldest first; `next(after:)` gives the others.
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

  /// Of messages that were taken. Nil after the last.
  @inlinable
  package static func next(after message: UnsafeMutableRawPointer) -> UnsafeMutableRawPointer? {
    UnsafeMutableRawPointer(bitPattern: message.load(as: UInt.self))
  }

  /// For whatever the consumer's thread alone may touch.
  @inlinable @inline(__always)
  package func assertConsumer() { assert(isConsumer) }

  @usableFromInline
  var isConsumer: Bool { state.pointee.consumer.isHere() }

  /// The consumer's thread has ended: another takes what is left.
  package func leave() { state.pointee.consumer.leave() }

  /// Nobody pushes any more, and the consumer has taken what there was.
  package func free() {
    state.deinitialize(count: 1)
    state.deallocate()
  }
}
