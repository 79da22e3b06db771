// Shows the progress of a long command on one terminal line. Prints nothing if standard error is not a terminal.

import Glibc
import NeedletailSnapshot
import Synchronization

final class ProgressLine: Sendable {
  private let verb: String
  private let isTerminal = isatty(STDERR_FILENO) == 1
  private let start_s = time(nil)
  private let next_s = Atomic(0)

  init(_ verb: String) { self.verb = verb }

  func show(_ progress: SnapshotProgress) -> Bool {
    show(text: "\(progress.percent) % \(verb), \(progress.entries) of \(progress.entriesInAll) entries")
    return true
  }

  /// Shows nothing during the first second, so that short commands stay quiet.
  func show(entries: UInt64, of total: UInt64? = nil) {
    guard isTerminal, time(nil) > start_s + 1 else { return }
    show(text: "\(entries)\(total.map { " of \($0)" } ?? "") entries \(verb)")
  }

  func end() {
    if next_s.exchange(0, ordering: .relaxed) > 0 { printError("") }
  }

  private func show(text: @autoclosure () -> String) {
    guard isTerminal else { return }
    let now = time(nil)
    guard now >= next_s.load(ordering: .relaxed) else { return }
    next_s.store(now + 1, ordering: .relaxed)
    var line = "\r\(text())\u{1B}[K"
    line.withUTF8 { _ = write(STDERR_FILENO, $0.baseAddress, $0.count) }
  }
}
