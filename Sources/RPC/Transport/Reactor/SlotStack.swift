// A stack of slot numbers in memory that is allocated once.

/// Its user must push each slot at most once until it is popped, so that the table's capacity suffices.
struct SlotStack {
  private let slots: UnsafeMutablePointer<UInt32>
  private(set) var count = 0

  init(capacity: Int) { slots = .allocate(capacity: capacity) }

  func free() { slots.deallocate() }

  @inline(__always)
  mutating func push(_ slot: UInt32) {
    slots[count] = slot
    count &+= 1
  }

  @inline(__always)
  mutating func pop() -> UInt32? {
    guard count > 0 else { return nil }
    count &-= 1
    return slots[count]
  }

  /// Keeps the order of the other slots. O(count).
  mutating func remove(_ slot: UInt32) {
    var kept = 0
    for i in 0..<count where slots[i] != slot {
      slots[kept] = slots[i]
      kept += 1
    }
    count = kept
  }
}
