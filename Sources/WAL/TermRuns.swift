/// The terms of the log's entries, run-length encoded. Terms change rarely, so this stays small for a log of any
/// length.
struct TermRuns {
  /// The entry before the first known one. Its term is 0 when unknown.
  private(set) var floor: LogMark
  /// The first index and the term of each run, ascending. Empty if the log has no entries above the floor.
  private var runs: [LogMark] = []
  private(set) var lastIndex: UInt64

  init(floor: LogMark) {
    self.floor = floor
    lastIndex = floor.index
  }

  var last: LogMark { LogMark(index: lastIndex, term: runs.last?.term ?? floor.term) }

  /// The term of an entry in the current log, or nil if `index` is outside it.
  func term(at index: UInt64) -> UInt64? {
    guard index >= floor.index, index <= lastIndex else { return nil }
    return runs.last { $0.index <= index }?.term ?? floor.term
  }

  /// An entry may supersede earlier ones, but must not leave a gap.
  func accepts(_ index: UInt64) -> Bool {
    index != 0 && index - 1 <= lastIndex
  }

  /// Adds an accepted entry, which supersedes all entries at or above its index.
  mutating func append(_ mark: LogMark) {
    assert(accepts(mark.index))
    if mark.index <= floor.index {
      self = TermRuns(floor: LogMark(index: mark.index - 1, term: 0))
    }
    while let run = runs.last, run.index >= mark.index { runs.removeLast() }
    if runs.isEmpty ? true : runs[runs.count - 1].term != mark.term { runs.append(mark) }
    lastIndex = mark.index
  }

  /// Applies a snapshot marker. If the log matches `mark`, its entries are kept. Otherwise the log restarts there.
  /// Returns whether it restarted.
  mutating func snapshot(_ mark: LogMark) -> Bool {
    if mark.index < floor.index { return false }
    let known = term(at: mark.index)
    // A floor with an unknown term matches any snapshot at its index.
    if let known, known == mark.term || (known == 0 && mark.index == floor.index) { return false }
    self = TermRuns(floor: mark)
    return true
  }
}
