// Admits the requests of all clients of one target. It enforces the write limit, and stops the clients before cleanup.
import Glibc
import Synchronization

package final class TargetGate: Sendable {
  package let limit: WriteLimit
  /// No put is admitted after the first that exceeds the limit.
  private let admitted = Mutex((puts: 0, bytes: 0, isFull: false))
  private let clients = Atomic(0)
  private let closed = Atomic(false)

  init(_ limit: WriteLimit) { self.limit = limit }

  var isClosed: Bool { closed.load(ordering: .sequentiallyConsistent) }
  package var admittedPuts: Int { admitted.withLock { $0.puts } }
  /// For records of the mean length.
  package var remainingPuts: Int {
    admitted.withLock { $0.isFull ? 0 : limit.remainingPuts(after: $0.puts, bytes: $0.bytes) }
  }

  /// `bytes` is the length of the key and the value.
  func admitsPut(bytes: Int) -> Bool {
    guard !isClosed else { return false }
    return admitted.withLock { sum in
      sum.isFull = sum.isFull || !limit.allows(puts: sum.puts + 1, bytes: sum.bytes + bytes)
      if !sum.isFull { (sum.puts, sum.bytes) = (sum.puts + 1, sum.bytes + bytes) }
      return !sum.isFull
    }
  }

  /// Runs a client that waits for its responses before it returns. Throws if the gate was closed meanwhile.
  func withClient<Outcome>(_ body: () throws -> Outcome) throws -> Outcome {
    clients.add(1, ordering: .sequentiallyConsistent)
    defer { clients.subtract(1, ordering: .sequentiallyConsistent) }
    let outcome = try body()
    guard !isClosed else { throw BenchError("interrupted") }
    return outcome
  }

  /// Admits no more requests, and waits for those in flight: a late put would recreate a deleted record.
  package func close() {
    closed.store(true, ordering: .sequentiallyConsistent)
    // The deadline exceeds a client's response timeout of 10 s.
    let deadline = nanoseconds() + 15_000_000_000
    while clients.load(ordering: .sequentiallyConsistent) > 0, nanoseconds() < deadline { usleep(1_000) }
  }
}
