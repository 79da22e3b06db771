// Decides how a reactor serves gets, from how much it has recently read from the disk. The modes `readsAhead` and
// `waits` cost system calls for each get. A cached working set therefore uses neither, however large the file is.

struct DiskPolicy {
  enum Mode {
    /// The pages are assumed to be in memory.
    case cached
    /// A group of gets prefetches all its pages at once.
    case readsAhead
    /// A get whose pages are not in memory waits off the reactor, because other connections would wait behind it.
    case waits
  }

  private static var window_ns: UInt64 { 50_000_000 }
  /// Below this many page reads per window, the mode is `cached`. So few reads block the reactor for less time than the
  /// system calls of the other modes take.
  private static var pagesMin: UInt64 { 10 }

  private(set) var mode = Mode.cached
  private var start_ns: UInt64 = 0
  private var pagesAtStart: UInt64 = 0

  func isDue(_ now_ns: UInt64) -> Bool { now_ns &- start_ns >= Self.window_ns }

  /// Ends a window. `pages` is the running total of pages that the reactor has read from the disk or had fetched.
  mutating func update(now_ns: UInt64, pages: UInt64, connections: Int) {
    let isReading = (pages - pagesAtStart) >= Self.pagesMin * ((now_ns - start_ns) / Self.window_ns)
    mode = !isReading ? .cached : connections > 1 ? .waits : .readsAhead
    (start_ns, pagesAtStart) = (now_ns, pages)
  }
}
