// The memory limit for the incomplete requests and unread responses of all clients together. Connections that use
// little memory are not counted, so a client with small requests never waits because others have exhausted the budget.
import Synchronization

/// A trivial handle, shared by all reactors.
@usableFromInline
package struct MemoryBudget: @unchecked Sendable {
  // Sendable: the words are atomic, and the limits never change.
  private struct Words: ~Copyable {
    let held = Atomic<Int>(0)
    let inTransit = Atomic<Int>(0)
    /// Every get reads `isExhausted`, so it shares no cache line with `held` or with another allocation.
    let before = InlineArray<16, UInt64>(repeating: 0)
    let isExhausted = Atomic<Bool>(false)
    let timesExhausted = Atomic<UInt64>(0)
    let after = InlineArray<16, UInt64>(repeating: 0)
  }

  private let words: UnsafeMutablePointer<Words>
  package let bytesMax: Int
  /// The bytes that a connection may always use.
  package static var allowance: Int { 64 << 10 }
  /// Headroom beyond the budget, for the partial requests of connections that were exempt from throttling.
  static var reserve: Int { 16 << 20 }

  package init(bytesMax: Int) {
    self.bytesMax = bytesMax
    words = .allocate(capacity: 1)
    words.initialize(to: Words())
  }

  package func free() {
    words.deinitialize(count: 1)
    words.deallocate()
  }

  /// The bytes used by connections that exceed their allowance.
  package var held: Int { words.pointee.held.load(ordering: .relaxed) }
  /// From here on, memory that only adds speed is not used, so that large responses do not exhaust the budget.
  package var isHalfUsed: Bool { held > bytesMax / 2 }
  /// How many times the budget has been exhausted.
  package var timesExhausted: UInt64 { words.pointee.timesExhausted.load(ordering: .relaxed) }

  /// True from when the budget is exhausted until a quarter of it is free again. Meanwhile, each connection is limited
  /// to its allowance.
  @inline(__always)
  package var isExhausted: Bool { words.pointee.isExhausted.load(ordering: .relaxed) }

  package func add(_ bytes: Int) {
    let held = words.pointee.held.wrappingAdd(bytes, ordering: .relaxed).newValue
    if held >= bytesMax, !isExhausted {
      if !words.pointee.isExhausted.exchange(true, ordering: .relaxed) {
        words.pointee.timesExhausted.wrappingAdd(1, ordering: .relaxed)
      }
    } else if held <= bytesMax / 4 * 3, isExhausted {
      words.pointee.isExhausted.store(false, ordering: .relaxed)
    }
  }

  /// The part of `held` that lies in mailboxes.
  package var inTransit: Int { words.pointee.inTransit.load(ordering: .relaxed) }

  func addInTransit(_ bytes: Int) {
    words.pointee.inTransit.wrappingAdd(bytes, ordering: .relaxed)
    add(bytes)
  }

  /// Whether a response of this size from another thread may be posted to its connection.
  func admits(_ bytes: Int) -> Bool { !isExhausted || bytes <= MemoryBudget.allowance }
}
