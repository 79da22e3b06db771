// Decides whether a reactor checks that a get's pages are in memory, from how much it has recently read from the disk.
// The check costs system calls for each get. A cached working set therefore does without it, however large the file is.

struct DiskPolicy {
  private static var window_ns: UInt64 { 50_000_000 }
  /// Fewer page reads in a window block the reactor for less time than the checks would take.
  private static var pagesMin: UInt64 { 10 }

  /// A get whose pages are not in memory waits off the reactor, because other connections would wait behind it.
  private(set) var waits = false
  private var start_ns: UInt64 = 0
  private var pagesAtStart: UInt64 = 0

  func isDue(_ now_ns: UInt64) -> Bool { now_ns &- start_ns >= Self.window_ns }

  /// Ends a window. `pages` is the running total of pages that the reactor has read from the disk or had fetched.
  mutating func update(now_ns: UInt64, pages: UInt64, connections: Int) {
    let isReading = (pages - pagesAtStart) >= Self.pagesMin * ((now_ns - start_ns) / Self.window_ns)
    waits = isReading && connections > 1
    (start_ns, pagesAtStart) = (now_ns, pages)
  }
}
