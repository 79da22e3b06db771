// Whether a writer's checkpoints have the shared format, and what it pins for earlier releases. `Database+Format`
// describes the protocol.

/// Under the writer lock.
struct SharedFormat {
  /// Whether new checkpoints have the shared format.
  private(set) var isShared: Bool
  /// Whether each meta page has it.
  private var slots: [Bool]
  /// The transaction that readers of earlier releases may be using.
  private(set) var heldForEarlierReleases: UInt64?

  init(_ opened: Database.Recovered, isShared: Bool) {
    (self.isShared, slots) = (isShared, opened.sharedSlots)
    heldForEarlierReleases = isShared ? opened.meta.heldForEarlierReleases : nil
  }

  /// Whether both meta pages are shared, so that earlier releases reject the file.
  var isConverted: Bool { slots == [true, true] }

  var needsCheckpoint: Bool { slots.contains(!isShared) }

  mutating func noteCheckpoint(slot: Int, isShared: Bool) { slots[slot] = isShared }

  /// Pins `transaction` for readers of earlier releases. An existing hold is kept instead, because it is older.
  mutating func hold(_ transaction: UInt64) {
    assert(isShared)
    heldForEarlierReleases = heldForEarlierReleases ?? transaction
  }

  mutating func endHold() { heldForEarlierReleases = nil }

  mutating func endSharing() { (isShared, heldForEarlierReleases) = (false, nil) }
}
