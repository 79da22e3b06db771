// Keeping a lease alive with async/await.

import NeedletailMessages

extension Client {
  /// Renews a lease three times per TTL and yields each response.
  ///
  /// Renewal stops when you leave the loop or cancel its task. The sequence ends when the lease expires or is revoked,
  /// and throws if the lease cannot be renewed.
  public func keepingAlive(_ id: Int64) -> AsyncThrowingStream<LeaseResponse, any Error> {
    let driver = driver
    let name = LeaseState()
    return AsyncThrowingStream { continuation in
      continuation.onTermination = { _ in
        driver.run { loop in
          name.isOver = true
          if let lease = name.lease { loop.leases.drop(lease) }
        }
      }
      let isTaken = driver.run { loop in
        guard !name.isOver else { return }
        name.lease = loop.leases.keep(id) {
          continuation.yield($0)
        } ended: {
          continuation.finish(throwing: $0)
        }
      }
      if !isTaken { continuation.finish(throwing: ClientError.closed) }
    }
  }
}

/// The client thread's state for one lease. Unchecked because only that thread accesses it.
private final class LeaseState: @unchecked Sendable {
  var lease: LeaseKeeper.RenewedLease?
  var isOver = false
}
