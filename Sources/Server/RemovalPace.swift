// The size and timing of the steps in which the apply thread removes compacted revisions.
//
// A reactor on the same CPU may have to wait for a whole step, so steps are short. Under heavy writes, a step grows to
// the time spent on writes since the previous one. Otherwise removal could not keep up.

struct RemovalPace {
  private static let partMin_ns: UInt64 = 150_000
  private static let partMax_ns: UInt64 = 1_000_000
  private static let rowsMin = 8

  private let rowsMax: Int
  /// The rows of the next step, estimated from the speed of the previous steps.
  private(set) var rows: Int
  private(set) var due_ns: UInt64 = 0
  private var writing_ns: UInt64 = 0

  init(rowsMax: Int) { (self.rowsMax, rows) = (rowsMax, min(rowsMax, 2 * Self.rowsMin)) }

  mutating func noteCommit(took_ns: UInt64) { writing_ns = min(writing_ns + took_ns, Self.partMax_ns) }

  /// Removal takes at most half of the thread's time.
  mutating func notePart(begun_ns: UInt64, ended_ns: UInt64) {
    let took_ns = max(ended_ns - begun_ns, 1)
    let fitting = Int(UInt64(rows) * max(Self.partMin_ns, writing_ns) / took_ns)
    rows = min(max(fitting, rows / 2, Self.rowsMin), rows * 2, rowsMax)
    (due_ns, writing_ns) = (ended_ns + max(took_ns, Self.partMin_ns), 0)
  }

  mutating func postpone(until_ns: UInt64) { due_ns = until_ns }
}
