// The monotonic clock in nanoseconds, and helpers for running work on several threads.
import Dispatch
import Glibc
import Histogram
import NeedletailSystem
import Synchronization

@inline(__always)
package func nanoseconds() -> UInt64 {
  var now = timespec()
  clock_gettime(CLOCK_MONOTONIC, &now)
  return UInt64(truncatingIfNeeded: now.tv_sec) &* 1_000_000_000 &+ UInt64(truncatingIfNeeded: now.tv_nsec)
}

func sleep(until due: UInt64) {
  var time = timespec(tv_sec: Int(due / 1_000_000_000), tv_nsec: Int(due % 1_000_000_000))
  while clock_nanosleep(CLOCK_MONOTONIC, TIMER_ABSTIME, &time, nil) == EINTR {}
}

/// Records up to a minute in nanoseconds, with three significant digits.
package typealias Latencies = Histogram<UInt64>

package func makeLatencies() -> Latencies {
  Latencies(lowestDiscernibleValue: 1, highestTrackableValue: 60_000_000_000, numberOfSignificantValueDigits: .three)
}

/// A barrier: threads wait until all have arrived, so that their measurements overlap.
final class StartBarrier: Sendable {
  private let missing: Atomic<Int>
  init(_ count: Int) { missing = Atomic(count) }

  func wait() {
    missing.subtract(1, ordering: .acquiringAndReleasing)
    while missing.load(ordering: .acquiring) > 0 { sched_yield() }
  }
}

/// A flag that one thread sets and others poll.
final class Signal: Sendable {
  private let value = Atomic(false)
  var isSet: Bool { value.load(ordering: .relaxed) }
  func set() { value.store(true, ordering: .relaxed) }
}

/// A thread's closure and its outcome. That thread writes the outcome, which is read after the join.
private final class Work<Value>: @unchecked Sendable {
  let body: () throws -> Value
  var outcome: Result<Value, any Error>?
  init(_ body: @escaping () throws -> Value) { self.body = body }
  func run() { outcome = Result { try body() } }
}

/// Runs `body(0) … body(count - 1)`, each on its own thread, and waits for all.
///
/// No body runs unless all threads start. It would wait for the others forever, or use what the caller then closes.
func onThreads<Value>(_ count: Int, _ body: @escaping (Int) throws -> Value) throws -> [Value] {
  let works = (0..<count).map { i in Work { try body(i) } }
  let (gate, mayRun) = (DispatchSemaphore(value: 0), Signal())
  var threads: [Thread] = []
  do {
    defer {
      for _ in threads { gate.signal() }
      for thread in threads { thread.join() }
    }
    for work in works {
      threads.append(
        try Thread("worker") {
          gate.wait()
          if mayRun.isSet { work.run() }
        })
    }
    try FreeMemory.require(0, for: "the stacks of \(counted("\(count)", "thread"))", under: FreeMemory.virtual)
    mayRun.set()
  }
  return try works.map { work in
    guard let outcome = work.outcome else { throw BenchError("a thread did not finish") }
    return try outcome.get()
  }
}
