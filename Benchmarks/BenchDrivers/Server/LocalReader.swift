// One client thread of `needletail-local`. It reads the replica's store through the mapping, one transaction per get.
import Glibc
import NeedletailLocal

/// A get completes before the next one starts, so connections and depth have no effect.
final class LocalReader: LoadThread {
  private let store: LocalStore
  @exclusivity(unchecked) private var source: OperationSource
  /// Nil for a closed loop.
  private let rate: Double?
  private let waiting: Waiting

  init(dataDirectory: String, source: OperationSource, rate: Double?, waiting: Waiting) throws {
    store = try LocalStore(dataDirectory: dataDirectory)
    (self.source, self.rate, self.waiting) = (source, rate, waiting)
  }

  func run(seconds: Double, interval: Double?, seed: UInt64) throws -> LoadResult {
    let (length, interval) = (UInt64(seconds * 1e9), interval.map { UInt64($0 * 1e9) })
    let key = UnsafeMutableRawPointer.allocate(byteCount: Record.keyLengthMax, alignment: 1)
    defer { key.deallocate() }
    guard let rate else { return try closedLoop(length, interval: interval, key: key) }
    return try openLoop(Schedule(rate: rate, nanoseconds: length, seed: seed), interval: interval, key: key)
  }

  func warmUp(seconds: Double, seed: UInt64) throws { _ = try run(seconds: seconds, interval: nil, seed: seed) }

  private func closedLoop(_ length: UInt64, interval: UInt64?, key: UnsafeMutableRawPointer) throws
    -> LoadResult
  {
    var result = LoadResult(start: nanoseconds(), interval: interval)
    while result.nanoseconds < length {
      let id = nextKey(into: key)
      let since = nanoseconds()
      try get(id, key: key)
      let now = nanoseconds()
      result.record(nil, since: since, now: now, isSuccess: true)
      result.nanoseconds = now &- result.start
    }
    return result
  }

  private func openLoop(_ schedule: Schedule, interval: UInt64?, key: UnsafeMutableRawPointer) throws
    -> LoadResult
  {
    var (schedule, open) = (schedule, OpenResult())
    let length = schedule.end &- schedule.start
    var (result, trend) = (LoadResult(start: schedule.start, interval: interval), BacklogTrend(length: max(1, length)))
    while !schedule.isOver {
      let id = nextKey(into: key)
      let began = wait(until: schedule.due, polling_ns: &result.polling_ns)
      // Like a server's requests, the gets that remain after twice the length are recorded with a lower bound.
      if began > schedule.end &+ length { open.isSaturated = true } else { try get(id, key: key) }
      let now = nanoseconds()
      result.record(nil, since: schedule.due, now: now, isSuccess: true)
      trend.record(due: schedule.due &- schedule.start, latency: now &- schedule.due)
      _ = open.late.record(began &- schedule.due)
      open.offered += 1
      if now > schedule.end { open.outstanding += 1 }
      schedule.advance()
    }
    result.finish(open, trend, schedule)
    return result
  }

  /// Returns the time at which the wait ended.
  private func wait(until due: UInt64, polling_ns: inout UInt64) -> UInt64 {
    var now = nanoseconds()
    while now < due {
      let (before, pause) = (now, waiting.pause(from: now, until: due))
      if pause > 0 { usleep(UInt32(clamping: pause / 1_000)) } else if waiting == .yielding { sched_yield() }
      now = nanoseconds()
      if pause == 0 { polling_ns += now &- before }
    }
    return now
  }

  @inline(__always) private func nextKey(into key: UnsafeMutableRawPointer) -> UInt64 {
    let id = source.next().id
    Record.writeKey(id: id, to: key)
    return id
  }

  /// Checks both ends of the value, so that the latency includes their cache misses.
  @inline(__always) private func get(_ id: UInt64, key: UnsafeMutableRawPointer) throws {
    let bytes = UnsafeRawBufferPointer(start: key, count: Record.keyLength(of: id))
    try store.read { snapshot in
      guard let record = try snapshot.get(bytes.bytes) else { throw BenchError("record \(id) is missing") }
      try record.value.withUnsafeBytes { try Record.check($0, id: id) }
    }
  }
}
