// What a client thread, or all threads of a load, measured.
import Histogram

struct LoadResult {
  /// The requests that were sent, or were due, within one interval.
  struct Interval {
    var errors = 0
    /// Two digits: a long run has thousands of these.
    var latencies = Latencies(
      lowestDiscernibleValue: 1, highestTrackableValue: 60_000_000_000, numberOfSignificantValueDigits: .two)
  }

  /// Successful ones. Failed requests have no latency.
  var requests = 0
  var errors = 0
  var nanoseconds: UInt64 = 0
  var latencies = makeLatencies()
  private(set) var intervals: [Interval] = []
  /// Of an open loop.
  var open: OpenResult?
  /// A target's write limit ended the run before its time.
  var reachedWriteLimit = false
  /// Time in which an open loop only polled for its next due time.
  var polling_ns: UInt64 = 0
  private let start: UInt64
  private let interval: UInt64?

  /// `interval`: the length of each part of the time series, if one is recorded.
  init(start: UInt64, interval: UInt64?) { (self.start, self.interval) = (start, interval) }

  var rate: Double { Double(requests) * 1e9 / Double(max(1, nanoseconds)) }

  @inline(__always)
  mutating func record(since: UInt64, now: UInt64, isSuccess: Bool) {
    if isSuccess {
      _ = latencies.record(now &- since)
      requests += 1
    } else {
      errors += 1
    }
    guard let interval else { return }
    let index = Int((max(since, start) - start) / interval)
    while intervals.count <= index { intervals.append(Interval()) }
    if isSuccess { _ = intervals[index].latencies.record(now &- since) } else { intervals[index].errors += 1 }
  }

  mutating func add(_ other: LoadResult) {
    requests += other.requests
    errors += other.errors
    nanoseconds = max(nanoseconds, other.nanoseconds)
    latencies.add(other.latencies)
    reachedWriteLimit = reachedWriteLimit || other.reachedWriteLimit
    if let more = other.open { open?.add(more) }
    for (index, more) in other.intervals.enumerated() {
      if index == intervals.count { intervals.append(Interval()) }
      intervals[index].errors += more.errors
      intervals[index].latencies.add(more.latencies)
    }
  }
}
