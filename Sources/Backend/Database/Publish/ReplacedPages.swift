// The pages of the file that a batch has replaced. Publication passes them to the `Reclaimer`.

struct ReplacedPages {
  /// In the order of replacement.
  private(set) var runs: [FreedPage] = []
  private(set) var pageCount = 0
  /// The runs before this index contain no spilled page.
  private var examined = 0

  /// The largest capacity of `runs` that is kept between batches.
  private static let keptMax = 1 << 16

  @inline(__always) mutating func append(_ run: FreedPage) {
    assert(run.born <= run.freed)
    runs.append(run)
    pageCount += Int(run.count)
  }

  /// Removes the last run, if there are more than `mark`.
  mutating func popLast(above mark: Int) -> FreedPage? {
    guard runs.count > mark, let run = runs.popLast() else { return nil }
    pageCount -= Int(run.count)
    assert(pageCount >= 0)
    return run
  }

  /// Removes and returns the runs that the batch itself had spilled. No reader has seen them.
  mutating func takeSpilled() -> [FreedPage] {
    let new = runs[examined...]
    let spilled = new.filter { $0.born == $0.freed }
    if !spilled.isEmpty { runs.replaceSubrange(examined..., with: new.filter { $0.born < $0.freed }) }
    pageCount -= spilled.reduce(0) { $0 + Int($1.count) }
    examined = runs.count
    return spilled
  }

  @inline(__always) mutating func removeAll() {
    runs.removeAll(keepingCapacity: runs.count <= Self.keptMax)
    pageCount = 0
    examined = 0
  }
}
