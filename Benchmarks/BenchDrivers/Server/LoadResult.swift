// The measurements of one client thread, or of all threads of a load.
import Histogram

package struct LoadResult {
  /// The requests that were sent, or were due, within one interval.
  package struct Interval {
    package var errors = 0
    /// Only two significant digits, because a long run has thousands of intervals.
    package var latencies = Latencies(
      lowestDiscernibleValue: 1, highestTrackableValue: 60_000_000_000, numberOfSignificantValueDigits: .two)
  }

  /// Successful requests. Failed requests have no latency.
  package var requests = 0
  package var errors = 0
  /// The successful requests that did not find a target's existing keys.
  package var misses = 0
  package var nanoseconds: UInt64 = 0
  package var latencies = makeLatencies()
  package private(set) var intervals: [Interval] = []
  /// Nil for a closed loop.
  package var open: OpenResult?
  /// A target's write limit ended the run early.
  package var reachedWriteLimit = false
  /// Time in which an open loop only polled for its next due time.
  var polling_ns: UInt64 = 0
  /// The checksum of all reads of a scripted run.
  package var checksum: UInt64 = 0
  /// The requests of each YCSB operation, by its index. Empty for a single test.
  private var steps: [LoadResult?] = []
  package let start: UInt64
  private let interval: UInt64?

  /// `interval` is the length of each interval of the time series, if one is recorded.
  package init(start: UInt64, interval: UInt64?) { (self.start, self.interval) = (start, interval) }

  package var rate: Double { Double(requests) * 1e9 / Double(max(1, nanoseconds)) }

  package subscript(step: YCSBStep) -> LoadResult? { steps.isEmpty ? nil : steps[step.index] }

  @inline(__always)
  package mutating func record(_ step: YCSBStep?, since: UInt64, now: UInt64, isSuccess: Bool) {
    record(since: since, now: now, isSuccess: isSuccess)
    guard let step else { return }
    prepare(step)
    steps[step.index]?.record(since: since, now: now, isSuccess: isSuccess)
  }

  private mutating func prepare(_ step: YCSBStep) {
    if steps.isEmpty { steps = YCSBStep.allCases.map { _ in nil } }
    if steps[step.index] == nil { steps[step.index] = LoadResult(start: start, interval: interval) }
  }

  @inline(__always)
  private mutating func record(since: UInt64, now: UInt64, isSuccess: Bool) {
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

  package mutating func add(_ other: LoadResult) {
    requests += other.requests
    errors += other.errors
    misses += other.misses
    nanoseconds = max(nanoseconds, other.nanoseconds)
    latencies.add(other.latencies)
    reachedWriteLimit = reachedWriteLimit || other.reachedWriteLimit
    if let more = other.open { open?.add(more) }
    for step in YCSBStep.allCases {
      guard let more = other[step] else { continue }
      prepare(step)
      steps[step.index]?.add(more)
    }
    for (index, more) in other.intervals.enumerated() {
      if index == intervals.count { intervals.append(Interval()) }
      intervals[index].errors += more.errors
      intervals[index].latencies.add(more.latencies)
    }
  }
}
