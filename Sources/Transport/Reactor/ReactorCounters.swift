// What one reactor counts: written by its thread alone, read by whichever thread is scraped.

import CNeedletail

package struct ReactorCounters: @unchecked Sendable {
  // Sendable: each word has one writer and is read and written by relaxed atomics.
  package enum Field: Int, CaseIterable, Sendable {
    case accepted, refused, closed, receivedBytes, sentBytes, batches, pauses, abandoned, moved
  }

  private let words: UnsafeMutablePointer<UInt64>

  package init() {
    // On cache lines of their own: each reactor writes its counters in every batch. CPUs fetch lines in pairs.
    let memory = UnsafeMutableRawPointer.allocate(byteCount: (8 * Field.allCases.count + 127) & ~127, alignment: 128)
    words = memory.initializeMemory(as: UInt64.self, repeating: 0, count: Field.allCases.count)
  }

  @inline(__always) func add(_ field: Field, _ n: Int = 1) { nt_counter_add(words + field.rawValue, UInt64(n)) }
  package func read(_ field: Field) -> UInt64 { nt_counter_read(words + field.rawValue) }
  package func free() { words.deallocate() }
}
