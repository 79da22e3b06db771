// Chooses the hints for one reader's seeks in a tree, from the outcomes of its recent ones.

import CDescent

struct SeekPolicy {
  /// Whether more than about a fifth of the keys are absent, as prefixes are. Their hints need the table for seeks.
  private(set) var meetsAbsentKeys = false
  private var absence = 0
  /// Falls while the keys of the sample find no hints.
  private var credit = Self.creditMax

  private var isWaitTooLong = false

  /// Beyond this many entries, a tree's hints take more than 2 MiB, and mostly miss the CPU's own caches.
  private static var cachedEntriesMax: UInt64 { 1 << 18 }
  private static var absenceMax: Int { 64 }
  private static var creditMax: Int { 2048 }
  /// The price of a miss in the sample, and the gain from a hit. Hints then stay in use if a third of the keys have one.
  private static var stake: Int { 3 * NT_SAMPLE_PERIOD }

  /// Whether enough keys find a hint to pay for the cache miss on their bucket. Otherwise only the sample uses hints,
  /// which shows when that changes.
  @inline(__always) var hintsPay: Bool { credit >= Self.creditMax / 2 }

  /// Whether the wait for a hint would cost more than it saves. Absent keys are mostly prefixes, whose hints are few and
  /// stay cached.
  var skipsHints: Bool { isWaitTooLong && !meetsAbsentKeys }

  /// Takes an occasional seek's leaf. An entry of less than a cache line is as likely to be cached as its hint, so only a
  /// tie in a branch makes up for the wait.
  mutating func note(_ outcome: Int, hasSmallEntries: Bool, treeEntries: UInt64) {
    isWaitTooLong = hasSmallEntries && (outcome & NT_SEEK_MET_TIE == 0 || treeEntries > Self.cachedEntriesMax)
  }

  /// Takes each seek's outcome. Returns whether `meetsAbsentKeys` has changed.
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
