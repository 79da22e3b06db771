// Detects pauses of the machine, such as those of a throttled virtual CPU.
//
// A sentinel thread on each CPU sleeps repeatedly for a short period. Its wake-up delay, minus its wait on the run
// queue, is time in which the CPU itself did not run. Waiting for the server or the client therefore does not count.
import CNeedletail
import Glibc
import NeedletailSystem

package struct Pause {
  /// Monotonic time.
  package var start: UInt64
  package var length: UInt64
  var end: UInt64 { start + length }
}

package struct PauseMonitor {
  /// A pause is underestimated by up to one period. A shorter period would keep idle CPUs awake, and so lower
  /// latencies.
  private static let period_ns: UInt64 = 4_000_000
  /// Shorter delays are common timer jitter.
  package static let shortest_ns: UInt64 = 2_000_000

  /// Create the monitor before the client is pinned.
  private let processors = Processors.allowed

  package init() {}

  /// The pauses during `body`, in order and without overlaps. Nil if the kernel has no scheduler statistics.
  package func watch<Value>(_ body: @escaping () throws -> Value) throws -> (value: Value, pauses: [Pause]?) {
    let isOver = Signal()
    let parts = try onThreads(processors.count + 1) { thread -> (value: Value?, pauses: [Pause]?) in
      guard thread == processors.count else { return (nil, Self.sentinel(on: processors[thread], until: isOver)) }
      defer { isOver.set() }
      return (try body(), [])
    }
    guard let value = parts[processors.count].value else { preconditionFailure("the last thread runs the body") }
    return (value, parts.contains { $0.pauses == nil } ? nil : Self.merged(parts.flatMap { $0.pauses ?? [] }))
  }

  private static func sentinel(on processor: Int, until isOver: Signal) -> [Pause]? {
    var mask = [UInt64](repeating: 0, count: processor / 64 + 1)
    mask[processor / 64] = 1 << UInt64(processor % 64)
    guard nt_set_affinity(mask, 8 * mask.count) == 0, let statistics = CounterFile("/proc/thread-self/schedstat"),
      var before = clock(statistics)
    else { return nil }
    var pauses: [Pause] = []
    while !isOver.isSet {
      sleep(until: before.now + period_ns)
      guard let after = clock(statistics) else { return nil }
      let absent = Int64(after.now - before.now) - Int64(period_ns) - Int64(after.queued - before.queued)
      if absent >= shortest_ns { pauses.append(Pause(start: before.now + period_ns, length: UInt64(absent))) }
      before = after
    }
    return pauses
  }

  /// The time, and this thread's total wait on the run queue, both from one time slice.
  private static func clock(_ statistics: CounterFile) -> (now: UInt64, queued: Int)? {
    while let queued = statistics[1] {
      let now = nanoseconds()
      if statistics[1] == queued { return (now, queued) }
    }
    return nil
  }

  private static func merged(_ pauses: [Pause]) -> [Pause] {
    pauses.sorted { $0.start < $1.start }.reduce(into: []) { merged, pause in
      guard let last = merged.last, pause.start <= last.end else { return merged.append(pause) }
      merged[merged.count - 1].length = max(last.end, pause.end) - last.start
    }
  }
}

extension JSONLine {
  private static let listedPausesMax = 1_000

  /// `start` and `length` are those of the measurement.
  package mutating func add(_ pauses: [Pause]?, start: UInt64, length: UInt64) {
    guard let pauses else {
      for name in ["machine_pauses", "machine_pause_max_ns", "machine_pause_share"] { add(name, figure: .nan) }
      return
    }
    add("machine_pauses", pauses.count)
    add("machine_pause_max_ns", Int(pauses.map(\.length).max() ?? 0))
    add("machine_pause_share", figure: min(1, Double(pauses.reduce(0) { $0 + $1.length }) / Double(max(1, length))))
    let longest = pauses.sorted { $0.length > $1.length }.prefix(Self.listedPausesMax)
    let entries = longest.sorted { $0.start < $1.start }.map { pause in
      var entry = JSONLine()
      entry.add("at_s", figure: Double(max(pause.start, start) - start) / 1e9)
      entry.add("length_ns", Int(pause.length))
      return entry
    }
    add("machine_pause_list", entries)
  }
}
