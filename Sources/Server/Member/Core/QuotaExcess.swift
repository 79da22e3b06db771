// Tracks, commit by commit, whether a write that needs space has left the store past the member's quota. The apply
// thread owns it, and `QuotaAlarm` acts on its result.

struct QuotaExcess {
  /// Nil if there is no quota.
  private let quotaBytes: UInt64?
  /// The last write that needed space, if the store has been past its quota ever since. Otherwise 0.
  private var growthIndex: UInt64 = 0

  init(quotaBytes: UInt64?) { self.quotaBytes = quotaBytes }

  /// Takes `Applier.growthIndex` and `hasChangedAlarms`. Only a write after a disarming may raise the alarm again.
  mutating func committed(growthIndex index: UInt64, hasChangedAlarms: Bool) {
    if index != 0 || hasChangedAlarms { growthIndex = index }
  }

  /// A snapshot may contain a disarming.
  mutating func installed() { growthIndex = 0 }

  /// The write for which an alarm is due, or 0. Call it after every change of the store.
  mutating func update(bytesInUse: UInt64, isRemoving: Bool, hasAlarm: @autoclosure () -> Bool) -> UInt64 {
    // Deletions need some space too, but must not raise the alarm on behalf of a write that has fitted.
    if bytesInUse <= quotaBytes ?? .max { growthIndex = 0 }
    // A removal in progress may still free enough space.
    return growthIndex == 0 || isRemoving || hasAlarm() ? 0 : growthIndex
  }
}
