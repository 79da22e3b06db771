// A lease that is renewed for the lifetime of its owner. Locks and elections attach their keys to it.

import NeedletailMessages

/// A lease that is renewed automatically, for use with locks and elections.
///
/// The lease expires, and its keys are deleted, one TTL after the session is released, the process exits or the client
/// loses contact with all servers.
public final class Session: Sendable {
  /// The client that renews the lease.
  public let client: Client
  /// The ID of the lease.
  public let lease: Int64
  let claims = KeyClaims()
  private let kept: SessionLease

  /// Grants a lease with a TTL of `ttl` seconds and keeps it alive. Throws `ClientError`.
  public convenience init(_ client: Client, ttl: Int64 = 60) async throws(ClientError) {
    try await self.init(client, ttl: ttl) { _ in }
  }

  /// `expires` gets the time at which the session ends unless it is renewed, now and after each renewal.
  package init(_ client: Client, ttl: Int64, expires: @escaping @Sendable (Instant) -> Void) async throws(ClientError) {
    self.client = client
    let requested = Instant.now
    let granted = try await client.grantLease(ttl: ttl)
    lease = granted.id
    kept = SessionLease()
    let kept = kept
    let isTaken = client.driver.run { loop in
      kept.keeper = loop.leases
      kept.lease = loop.leases.keep(granted.id, ttl: granted.ttl, since: requested) { _ in
        if let lease = kept.lease { expires(lease.end) }
      } ended: { _ in
        kept.over.open()
        kept.lease = nil
      }
      if let lease = kept.lease { expires(lease.end) }
    }
    if !isTaken { kept.over.open() }
  }

  /// Waits until the session ends or the calling task is cancelled. After its end, another session may hold its locks.
  /// Any number of tasks may wait, and cancelling one does not affect the others.
  public func waitUntilOver() async {
    await kept.over.wait()
    // Releasing the session would stop the renewals without ending the wait.
    withExtendedLifetime(self) {}
  }

  /// Revokes the lease and deletes its keys.
  public func close() async throws(ClientError) {
    let kept = kept
    _ = client.driver.run { _ in
      kept.drop()
      kept.over.open()
    }
    try await client.revokeLease(lease)
  }

  deinit {
    let kept = kept
    // Stop the renewals, so that the lease expires.
    _ = client.driver.run { _ in kept.drop() }
  }
}

/// The client thread's state for one session. Unchecked because only that thread accesses the variables.
private final class SessionLease: @unchecked Sendable {
  var lease: LeaseKeeper.RenewedLease?
  weak var keeper: LeaseKeeper?
  let over = AsyncLatch()

  func drop() { if let lease = lease.take() { keeper?.drop(lease) } }
}
