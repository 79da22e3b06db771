// The size and timing of the steps in which the apply thread removes compacted revisions.
//
// A reactor on the same CPU may have to wait for a whole step, so steps are short and have pauses between them. Time
// alone cannot keep up with writes, however. Each row that a commit adds is therefore a debt of two rows to remove,
// and the next commit waits while the debt exceeds a step.

struct RemovalPace {
  private static let step_ns: UInt64 = 150_000
  private static let rowsMin = 8

  private let rowsMax: Int
  /// The rows that fit in `step_ns`, estimated from the previous steps.
  private var fittingRows: Int
  private var debt = 0
  /// When the next step is due without a debt.
  private(set) var due_ns: UInt64 = 0

  init(rowsMax: Int) { (self.rowsMax, fittingRows) = (rowsMax, min(rowsMax, 2 * Self.rowsMin)) }

  /// The rows of the next step.
  var rows: Int { min(max(fittingRows, debt), rowsMax) }
  var isBehind: Bool { debt >= fittingRows }

  mutating func noteCommit(addedRows: Int) { debt += 2 * addedRows }

  /// Without a debt, removal takes at most half of the thread's time.
  mutating func noteStep(begun_ns: UInt64, ended_ns: UInt64) {
    let (removed, took_ns) = (rows, max(ended_ns - begun_ns, 1))
    let estimate = Int(UInt64(removed) * Self.step_ns / took_ns)
    fittingRows = min(max(estimate, fittingRows / 2, Self.rowsMin), fittingRows * 2, rowsMax)
    debt = max(0, debt - removed)
    due_ns = ended_ns + max(took_ns, Self.step_ns)
  }

  /// The next step is the smallest, which may fit in the engine's reserve of pages.
  mutating func noteFullDisk(restingUntil_ns: UInt64) {
    fittingRows = 1
    rest(until_ns: restingUntil_ns)
  }

  /// Cancels the debt, because nothing is left to remove or a step has failed.
  mutating func rest(until_ns: UInt64) { (debt, due_ns) = (0, until_ns) }
}
