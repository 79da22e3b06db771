// Syncs a store concurrently with its writer, one sync at a time.
import Dispatch

final class BackgroundSync: @unchecked Sendable {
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
