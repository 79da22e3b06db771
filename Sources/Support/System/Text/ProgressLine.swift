// Reports the progress of long work on standard error. Short work stays quiet.

import Glibc

/// A terminal gets one line that is rewritten. One thread uses it at a time.
package final class ProgressLine: @unchecked Sendable {
  package let title: String
  package private(set) var isShown = false
  private let isTerminal = isatty(STDERR_FILENO) == 1
  private let start_ms = coarseMilliseconds()
  private let interval_ms: UInt64
  private var due_ms: UInt64

  /// Without a terminal, it writes a line at the interval `logging_s`, or none. `title` is for the caller's texts.
  package init(_ title: String = "", logging_s: UInt64? = nil) {
    (self.title, interval_ms) = (title, isTerminal ? 200 : logging_s.map { $0 * 1_000 } ?? .max)
    due_ms = start_ms.addingClamped(interval_ms)
  }

  deinit { end() }

  /// How many of `count` there have been in each second.
  package func rate(_ count: UInt64) -> Int64 {
    Int64(clamping: count.multipliedClamped(by: 1_000) / max(1, coarseMilliseconds() - start_ms))
  }

  /// Cheap enough to call for each record. With `percent`, a terminal also gets a bar.
  package func show(_ text: @autoclosure () -> String, percent: @autoclosure () -> Int? = nil, isLast: Bool = false) {
    guard due_ms != .max, case let now_ms = coarseMilliseconds(), isLast ? isTerminal : now_ms >= due_ms else { return }
    (due_ms, isShown) = (now_ms + interval_ms, true)
    guard isTerminal else { return printError(text()) }
    let bar = percent().map { percent in "[" + (0..<25).map { $0 < percent / 4 ? "#" : "." } + "] " }
    printError("\r\(bar ?? "")\(text())\u{1B}[K", terminator: "")
  }

  /// Lets the next output begin on a line of its own. `erasing` removes the terminal's line instead of keeping it.
  package func end(erasing: Bool = false) {
    if exchange(&isShown, with: false), isTerminal { printError("", terminator: erasing ? "\r\u{1B}[K" : "\n") }
  }
}
