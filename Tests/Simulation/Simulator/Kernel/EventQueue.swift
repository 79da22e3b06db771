// Virtual time: a queue of scheduled events. Time advances only when the next event is taken.

/// A heap ordered by time. Events with the same time are in insertion order, so a seed determines the whole run.
/// Inlinable: without specialization, the queue takes a seventh of a simulation's time.
@usableFromInline
package struct EventQueue<Event> {
  /// Small and trivial. The heap moves these entries instead of the events.
  @usableFromInline struct Entry {
    @usableFromInline var time_ns: Int64
    @usableFromInline var number: UInt64
    @usableFromInline var slot: Int

    @inlinable init(time_ns: Int64, number: UInt64, slot: Int) {
      (self.time_ns, self.number, self.slot) = (time_ns, number, slot)
    }

    @inlinable func isBefore(_ other: Entry) -> Bool {
      time_ns != other.time_ns ? time_ns < other.time_ns : number < other.number
    }
  }

  @usableFromInline var heap: [Entry] = []
  @usableFromInline var events: [Event?] = []
  @usableFromInline var free: [Int] = []
  @usableFromInline var added: UInt64 = 0
  /// The time of the last event taken. It never decreases.
  @usableFromInline package internal(set) var now_ns: Int64 = 0

  package init() {}

  package var isEmpty: Bool { heap.isEmpty }

  /// O(log n).
  @inlinable package mutating func add(_ event: Event, after delay_ns: Int64) {
    assert(delay_ns >= 0)
    let slot = free.popLast() ?? events.count
    if slot == events.count { events.append(event) } else { events[slot] = event }
    let entry = Entry(time_ns: now_ns + delay_ns, number: added, slot: slot)
    added += 1
    var at = heap.count
    heap.append(entry)
    while at > 0, entry.isBefore(heap[(at - 1) / 2]) {
      heap[at] = heap[(at - 1) / 2]
      at = (at - 1) / 2
    }
    heap[at] = entry
  }

  /// Removes the next event, and advances the clock to its time. O(log n).
  @inlinable package mutating func next() -> Event? {
    guard let first = heap.first, let last = heap.popLast() else { return nil }
    now_ns = first.time_ns
    if !heap.isEmpty { sink(last) }
    let event = events[first.slot]
    events[first.slot] = nil
    free.append(first.slot)
    return event
  }

  @inlinable mutating func sink(_ entry: Entry) {
    var at = 0
    while 2 * at + 1 < heap.count {
      var child = 2 * at + 1
      if child + 1 < heap.count, heap[child + 1].isBefore(heap[child]) { child += 1 }
      guard heap[child].isBefore(entry) else { break }
      heap[at] = heap[child]
      at = child
    }
    heap[at] = entry
  }
}
