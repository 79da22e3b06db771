// Overwrites with concurrent syncs, like a server's checkpoints. `ow1000` alone favors an engine that defers work.
import Dispatch

/// Syncs a store concurrently with its writer, one sync at a time.
private final class BackgroundSync: @unchecked Sendable {
  // Unchecked Sendable: `failure` is written before `idle` is signalled, and read after waiting for `idle`.
  private let sync: () throws -> Void
  private let idle = DispatchSemaphore(value: 1)
  private var failure: (any Error)?

  init(_ sync: @escaping () throws -> Void) { self.sync = sync }

  /// Waits for the previous sync and starts the next, so that the writer is never more than one sync ahead.
  func begin() throws {
    try finish()
    idle.wait()
    DispatchQueue.global().async { [self] in
      do { try sync() } catch { failure = error }
      idle.signal()
    }
  }

  func finish() throws {
    idle.wait()
    defer { idle.signal() }
    if let failure { throw failure }
  }
}

extension WriteTest {
  /// With 256-byte values and a million records, about 64 MiB of pages change between two syncs.
  private static let batchesPerSync = 16

  func churn<Store: Engine>(_ store: Store, batches: Int, _ fill: (RecordBlock) -> Void) throws -> Measurement {
    try store.sync()
    let syncs = BackgroundSync(store.sync)
    let records = RecordBlock(capacity: batch)
    var result = Measurement()
    func timed(_ body: () throws -> Void) throws -> UInt64 {
      let before = nanoseconds()
      try body()
      let elapsed = nanoseconds() &- before
      result.nanoseconds += elapsed
      return elapsed
    }
    for batch in 1...batches {
      fill(records)
      let elapsed = try timed {
        if batch % Self.batchesPerSync == 0 { try syncs.begin() }
        try store.write(records, durable: false)
      }
      _ = result.latencies.record(elapsed)
      result.operations += UInt64(records.count)
    }
    _ = try timed {
      try syncs.finish()
      try store.sync()
    }
    return result
  }
}
