// Keeping a lease alive with async/await.

import NeedletailMessages

extension Client {
  /// Renews a lease three times per TTL and yields each response.
  ///
  /// Renewal stops when you leave the loop or cancel its task. The sequence ends when the lease expires or is revoked,
  /// and throws if the lease cannot be renewed.
  public func keepingAlive(_ id: Int64) -> AsyncThrowingStream<LeaseResponse, any Error> {
    let driver = driver
    let name = KeptName()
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

/// What the client's thread knows of a lease. Unchecked: that thread alone touches it.
private final class KeptName: @unchecked Sendable {
  var lease: LeaseKeeper.Kept?
  var isOver = false
}
