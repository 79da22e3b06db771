// What unfinished requests and untaken answers of all clients may hold together. Connections that hold little are not counted, so
// that nobody whose requests are small ever waits because others used the budget up.
import Synchronization

/// Trivial handle, one for all reactors.
@usableFromInline
package struct MemoryBudget: @unchecked Sendable {
  // Sendable: the words are atomic, and the limits never change.
  private struct Words: ~Copyable {
    let held = Atomic<Int>(0)
    /// Every get reads `isSpent`, so it shares no cache line with `held` or with another allocation.
    let before = InlineArray<16, UInt64>(repeating: 0)
    let isSpent = Atomic<Bool>(false)
    let timesSpent = Atomic<UInt64>(0)
    let after = InlineArray<16, UInt64>(repeating: 0)
  }

  private let words: UnsafeMutablePointer<Words>
  package let bytesMax: Int
  /// What a connection may always hold.
  package static var allowance: Int { 64 << 10 }
  /// Beyond the budget: for a few that finish what they have begun.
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

  /// Of the connections that hold more than their allowance.
  package var held: Int { words.pointee.held.load(ordering: .relaxed) }
  /// How often it was spent.
  package var timesSpent: UInt64 { words.pointee.timesSpent.load(ordering: .relaxed) }

  /// From when all of it is held until a quarter is free again. Each connection may then hold its allowance and no more.
  @inline(__always)
  package var isSpent: Bool { words.pointee.isSpent.load(ordering: .relaxed) }

  func add(_ bytes: Int) {
    let held = words.pointee.held.wrappingAdd(bytes, ordering: .relaxed).newValue
    if held >= bytesMax, !isSpent {
      if !words.pointee.isSpent.exchange(true, ordering: .relaxed) {
        words.pointee.timesSpent.wrappingAdd(1, ordering: .relaxed)
      }
    } else if held <= bytesMax / 4 * 3, isSpent {
      words.pointee.isSpent.store(false, ordering: .relaxed)
    }
  }

  /// Whether an answer of another thread's may be brought to its connection.
  func admits(_ bytes: Int) -> Bool { !isSpent || bytes <= MemoryBudget.allowance }
}
