// The set of pinned epochs, updated by its changes. A commit therefore sorts nothing, and revisits only what an ended
// epoch held.

typealias SlotPin = (slot: Int, transaction: UInt64)

struct PinnedEpochs {
  /// Distinct. Up to date after `takeEnded`.
  private(set) var ascending: [UInt64] = []
  /// The number of pins on each.
  private var pins: [Int] = []
  /// The epochs that have lost their last pin since `takeEnded`. Some may have a new one.
  private var ended: [UInt64] = []

  /// Moves one pin. 0 means none.
  mutating func move(from old: UInt64, to new: UInt64) {
    if new != 0 {
      // New epochs are recent, so an insertion moves few elements.
      let index = ascending.lowerBound(new)
      if index == ascending.count || ascending[index] != new {
        ascending.insert(new, at: index)
        pins.insert(0, at: index)
      }
      pins[index] += 1
    }
    guard old != 0 else { return }
    let index = ascending.lowerBound(old)
    precondition(ascending[index] == old && pins[index] > 0)
    pins[index] -= 1
    if pins[index] == 0 { ended.append(old) }
  }

  /// Replaces the pins in `list` with those that `scan` reports, in the order of their slots.
  @inline(__always) mutating func renew(_ list: inout [SlotPin], scan: ((Int, UInt64) -> Void) -> Void) {
    var next = 0
    scan { slot, transaction in
      if next == list.count || list[next] != (slot, transaction) { place((slot, transaction), at: next, in: &list) }
      next &+= 1
    }
    while list.count > next { move(from: list.removeLast().transaction, to: 0) }
  }

  @inline(never) private mutating func place(_ pin: SlotPin, at index: Int, in list: inout [SlotPin]) {
    let end = list[index...].firstIndex { $0.slot > pin.slot } ?? list.count
    move(from: 0, to: pin.transaction)
    for i in index..<end { move(from: list[i].transaction, to: 0) }
    list.replaceSubrange(index..<end, with: CollectionOfOne(pin))
  }

  func contains(_ epoch: UInt64) -> Bool {
    let index = ascending.lowerBound(epoch)
    return index < ascending.count && ascending[index] == epoch
  }

  /// Removes the epochs without a pin, and calls `body` with each.
  mutating func takeEnded(_ body: (UInt64) -> Void) {
    // Each removal moves the later elements, so many are removed in one pass.
    if ended.count > 8 { removeAllEnded(body) }
    while let epoch = ended.popLast() {
      let index = ascending.lowerBound(epoch)
      guard index < pins.count, pins[index] == 0 else { continue }
      pins.remove(at: index)
      body(ascending.remove(at: index))
    }
  }

  private mutating func removeAllEnded(_ body: (UInt64) -> Void) {
    for index in pins.indices where pins[index] == 0 { body(ascending[index]) }
    ascending = pins.indices.compactMap { pins[$0] > 0 ? ascending[$0] : nil }
    pins.removeAll { $0 == 0 }
    ended.removeAll()
  }
}

extension [UInt64] {
  /// The index of the first element that is not less than `value`, in an ascending array.
  func lowerBound(_ value: UInt64) -> Int {
    var (low, high) = (0, count)
    while low < high {
      let middle = (low &+ high) &>> 1
      if self[middle] < value { low = middle &+ 1 } else { high = middle }
    }
    return low
  }
}
