// When the recent tickets of the `ReadGate` were confirmed, or granted. Only the log of slow requests reads these times, so a
// read that waits costs nothing for them.
import Glibc
import Synchronization

/// One thread adds times. A reader that it overtakes gets a wrong time, which is harmless.
package struct TicketTimes: ~Copyable, @unchecked Sendable {
  private struct Entry: ~Copyable {
    /// The last ticket of the entry's millisecond.
    let ticket: Atomic<UInt64>
    let at_ns: Atomic<UInt64>
  }

  /// At one entry per millisecond, this covers the default request timeout.
  private static var capacity: Int { 8_192 }

  private let entries: UnsafeMutablePointer<Entry>
  private let count = Atomic(0)

  init() {
    // A single member never touches these pages.
    guard let memory = calloc(Self.capacity, MemoryLayout<Entry>.stride) else { fatalError("out of memory") }
    entries = memory.bindMemory(to: Entry.self, capacity: Self.capacity)
  }

  deinit { free(entries) }

  private func entry(_ number: Int) -> UnsafeMutablePointer<Entry> { entries + number % Self.capacity }

  /// Applies to the earlier tickets too.
  func add(_ ticket: UInt64, at_ns: UInt64) {
    let count = count.load(ordering: .relaxed)
    if count > 0 {
      let last = entry(count - 1)
      guard ticket > last.pointee.ticket.load(ordering: .relaxed) else { return }
      guard at_ns >= last.pointee.at_ns.load(ordering: .relaxed) + 1_000_000 else {
        return last.pointee.ticket.store(ticket, ordering: .relaxed)
      }
    }
    entry(count).pointee.ticket.store(ticket, ordering: .relaxed)
    entry(count).pointee.at_ns.store(at_ns, ordering: .relaxed)
    self.count.store(count + 1, ordering: .releasing)
  }

  /// Nil if that has not happened to the ticket yet. For one that is forgotten, the oldest known time.
  package func time_ns(of ticket: UInt64) -> UInt64? {
    let count = count.load(ordering: .acquiring)
    var (low, high) = (max(0, count - Self.capacity + 1), count)
    while low < high {
      let middle = (low + high) / 2
      if entry(middle).pointee.ticket.load(ordering: .relaxed) < ticket { low = middle + 1 } else { high = middle }
    }
    return low < count ? entry(low).pointee.at_ns.load(ordering: .relaxed) : nil
  }
}
