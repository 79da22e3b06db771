// Limits a reactor's log lines about requests, and counts those that it omits. This file does no I/O.

struct LogBudget {
  /// Each has its own limit, so that the victims of a stall cannot crowd out its cause.
  enum Kind: Int, CaseIterable {
    case get, write, other
    /// A request that was not slow.
    case debug

    fileprivate var linesPerSecond: Int { self == .debug ? 1_000 : 10 }
  }

  struct Omitted: Equatable {
    var slow = 0
    var longest_ms: UInt64 = 0
    var debug = 0
  }

  private var start_ms: UInt64 = 0
  private var lines = [Int](repeating: 0, count: Kind.allCases.count)
  private var omitted = Omitted()

  /// False if the line must be omitted.
  mutating func admit(_ kind: Kind, took_ms: UInt64, now_ms: UInt64) -> Bool {
    if now_ms >= start_ms + 1_000 { (start_ms, lines) = (now_ms, lines.map { _ in 0 }) }
    lines[kind.rawValue] += 1
    if lines[kind.rawValue] <= kind.linesPerSecond { return true }
    if kind == .debug {
      omitted.debug += 1
    } else {
      omitted.slow += 1
      omitted.longest_ms = max(omitted.longest_ms, took_ms)
    }
    return false
  }

  mutating func takeOmitted() -> Omitted { exchange(&omitted, with: Omitted()) }
}
