// Helpers shared by the checker's tests.
import NeedletailChecker
@_exported import TestSupport

func check(_ text: String, _ limits: Limits = Limits(seconds: 300)) throws(HistoryError) -> Verdict {
  try HistoryChecker.check(Array(text.utf8), limits)
}
