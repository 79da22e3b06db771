// Shows the progress of a long command on one terminal line. Prints nothing if standard error is not a terminal.

import Glibc
import NeedletailSnapshot

final class ProgressLine {
  private let verb: String
  private let isTerminal = isatty(STDERR_FILENO) == 1
  private let start_s = time(nil)
  private var next_s = 0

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
    if next_s > 0 { printError("") }
    next_s = 0
  }

  private func show(text: @autoclosure () -> String) {
    guard isTerminal else { return }
    let now = time(nil)
    guard now >= next_s else { return }
    next_s = now + 1
    var line = "\r\(text())\u{1B}[K"
    line.withUTF8 { _ = write(STDERR_FILENO, $0.baseAddress, $0.count) }
  }
}
