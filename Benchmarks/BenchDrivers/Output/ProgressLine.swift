// Reports the progress of long preparations on standard error.

struct ProgressLine {
  private let title: String
  private let interval_ns: UInt64
  private var due: UInt64
  private(set) var hasShown = false

  init(_ title: String, seconds: UInt64 = 1) {
    (self.title, interval_ns) = (title, seconds * 1_000_000_000)
    due = nanoseconds() + interval_ns
  }

  @inline(__always) mutating func show(_ state: @autoclosure () -> String) {
    guard nanoseconds() >= due else { return }
    printToStderr("\(title): \(state())")
    (due, hasShown) = (nanoseconds() + interval_ns, true)
  }
}
