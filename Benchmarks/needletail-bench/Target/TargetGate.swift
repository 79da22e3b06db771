// Admits the requests of all clients of one target. It enforces the write limit, and stops the clients before cleanup.
import Glibc
import Synchronization

final class TargetGate: Sendable {
  let limit: WriteLimit
  /// Puts that were requested, including those beyond the limit.
  private let requestedPuts = Atomic(0)
  private let clients = Atomic(0)
  private let closed = Atomic(false)

  init(_ limit: WriteLimit) { self.limit = limit }

  var isClosed: Bool { closed.load(ordering: .sequentiallyConsistent) }
  var admittedPuts: Int { min(limit.puts, requestedPuts.load(ordering: .sequentiallyConsistent)) }
  var remainingPuts: Int { limit.puts - admittedPuts }

  func admits(isPut: Bool) -> Bool {
    guard !isClosed else { return false }
    return !isPut || requestedPuts.add(1, ordering: .sequentiallyConsistent).newValue <= limit.puts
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
  func close() {
    closed.store(true, ordering: .sequentiallyConsistent)
    // The deadline exceeds a client's response timeout of 10 s.
    let deadline = nanoseconds() + 15_000_000_000
    while clients.load(ordering: .sequentiallyConsistent) > 0, nanoseconds() < deadline { usleep(1_000) }
  }
}
