// Chooses the hints for one reader's seeks in a tree, from the outcomes of its recent ones.

import CDescent

struct SeekPolicy {
  /// Whether more than about a fifth of the keys are absent, as prefixes are. Their hints need the table for seeks.
  private(set) var meetsAbsentKeys = false
  private var absence = 0
  /// Falls while the keys of the sample find no hints.
  private var credit = Self.creditMax

  private static var absenceMax: Int { 64 }
  private static var creditMax: Int { 2048 }
  /// The price of a miss in the sample, and the gain from a hit. Hints then stay in use if a third of the keys have one.
  private static var stake: Int { 3 * NT_SAMPLE_PERIOD }

  /// Whether enough keys find a hint to pay for the cache miss on their bucket. Otherwise only the sample uses hints,
  /// which shows when that changes.
  @inline(__always) var hintsPay: Bool { credit >= Self.creditMax / 2 }

  /// Takes a seek's outcome. Returns whether `meetsAbsentKeys` has changed.
  @inline(__always) mutating func note(_ outcome: Int) -> Bool {
    // The other keys add a little, because a few frequent keys may all be outside the sample.
    let gain = outcome & NT_SEEK_IN_SAMPLE == 0 ? 1 : outcome & NT_SEEK_HAD_HINT != 0 ? Self.stake : -Self.stake
    credit = max(0, min(credit &+ gain, Self.creditMax))
    guard absence > 0 || outcome & NT_SEEK_ABSENT != 0 else { return false }
    absence = max(0, min(absence &+ (outcome & NT_SEEK_ABSENT != 0 ? 4 : -1), Self.absenceMax))
    guard _slowPath(absence == (meetsAbsentKeys ? 0 : Self.absenceMax)) else { return false }
    meetsAbsentKeys.toggle()
    return true
  }
}
