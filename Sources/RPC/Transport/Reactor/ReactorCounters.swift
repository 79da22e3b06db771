// The counters of one reactor. Only its thread writes them; the thread that serves a metrics scrape reads them.

import CNeedletail

package struct ReactorCounters: @unchecked Sendable {
  // Sendable: each word has one writer and is read and written by relaxed atomics.
  package enum Field: Int, CaseIterable, Sendable {
    case accepted, refused, closed, receivedBytes, sentBytes, batches, pauses, abandoned, moved
  }

  private let words: UnsafeMutablePointer<UInt64>

  package init() {
    // Align and pad the counters to 128 bytes, so that reactors share no cache line. Each reactor writes its counters
    // in every batch, and CPUs fetch lines in pairs.
    let memory = UnsafeMutableRawPointer.allocate(byteCount: (8 * Field.allCases.count + 127) & ~127, alignment: 128)
    words = memory.initializeMemory(as: UInt64.self, repeating: 0, count: Field.allCases.count)
  }

  @inline(__always) func add(_ field: Field, _ n: Int = 1) { nt_counter_add(words + field.rawValue, UInt64(n)) }
  package func read(_ field: Field) -> UInt64 { nt_counter_read(words + field.rawValue) }
  package func free() { words.deallocate() }
}
