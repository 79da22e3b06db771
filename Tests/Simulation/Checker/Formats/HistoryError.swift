// An error in reading or parsing a history file.

package struct HistoryError: Error, Equatable, CustomStringConvertible, Sendable {
  /// Starts at 1. 0 if the error concerns the whole file.
  package var line: Int
  package var reason: String

  init(line: Int = 0, _ reason: String) {
    self.line = line
    self.reason = reason
  }

  package var description: String { line == 0 ? reason : "line \(line): \(reason)" }
}
