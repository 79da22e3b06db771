// How many dirty pages a batch may keep in memory.

struct SpillBudget {
  private let pagesMax: Int
  /// The pages that stay in memory beyond `pagesMax`, because the file had no space for them.
  private var unspilledPages = 0
  private(set) var hasSpilled = false

  init(pagesMax: Int) { self.pagesMax = pagesMax }

  @inline(__always) func isExceeded(by pages: Int) -> Bool { pages > pagesMax + unspilledPages }

  /// Whether a spill is so large that its memory must be freed before the next edit.
  func isFarExceeded(by pages: Int) -> Bool { pages > pagesMax + pagesMax / 2 }

  mutating func noteSpill() { (hasSpilled, unspilledPages) = (true, 0) }

  /// Postpones the next attempt until another `pagesMax` pages are dirty.
  mutating func noteFullDisk(pages: Int) {
    assert(pages > pagesMax)
    unspilledPages = pages
  }

  mutating func reset() { (hasSpilled, unspilledPages) = (false, 0) }
}
