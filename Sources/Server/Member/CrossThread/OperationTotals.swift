// Running totals of the store's operations. One thread at a time adds to them, and the metrics endpoint reads them.
import CNeedletail
import NeedletailMVCC

/// A trivial handle on `wordCount` words. Sendable: they have one writer, and all accesses are relaxed atomics.
package struct OperationTotals: @unchecked Sendable {
  package static var wordCount: Int { 5 }

  private let words: UnsafeMutablePointer<UInt64>

  package init(_ words: UnsafeMutablePointer<UInt64>) { self.words = words }

  /// Allocates the totals. Their owner frees them.
  init() {
    words = .allocate(capacity: OperationTotals.wordCount)
    words.initialize(repeating: 0, count: OperationTotals.wordCount)
  }

  func free() { words.deallocate() }

  package func add(_ counts: OperationCounts) {
    nt_counter_add(words, counts.ranges)
    nt_counter_add(words + 1, counts.puts)
    nt_counter_add(words + 2, counts.deletes)
    nt_counter_add(words + 3, counts.transactions)
    nt_counter_add(words + 4, counts.putBytes)
  }

  package var counts: OperationCounts {
    var counts = OperationCounts()
    counts.ranges = nt_counter_read(words)
    counts.puts = nt_counter_read(words + 1)
    counts.deletes = nt_counter_read(words + 2)
    counts.transactions = nt_counter_read(words + 3)
    counts.putBytes = nt_counter_read(words + 4)
    return counts
  }
}
