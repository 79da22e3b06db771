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
  public init(_ client: Client, ttl: Int64 = 60) async throws(ClientError) {
    self.client = client
    let granted = try await client.grantLease(ttl: ttl)
    lease = granted.id
    kept = SessionLease()
    let kept = kept
    let isTaken = client.driver.run { loop in
      kept.keeper = loop.leases
      kept.lease = loop.leases.keep(granted.id, ttl: granted.ttl) { _ in
      } ended: { _ in
        kept.finish()
      }
    }
    if !isTaken { kept.finish() }
  }

  /// Waits until the session ends. Another session may then hold its locks. Only one task may wait at a time.
  public func waitUntilOver() async { for await _ in kept.over {} }

  /// Revokes the lease and deletes its keys.
  public func close() async throws(ClientError) {
    let kept = kept
    _ = client.driver.run { _ in
      if let lease = kept.lease { kept.keeper?.drop(lease) }
      kept.finish()
    }
    try await client.revokeLease(lease)
  }

  deinit {
    let kept = kept
    // Stop the renewals, so that the lease expires.
    _ = client.driver.run { _ in if let lease = kept.lease { kept.keeper?.drop(lease) } }
  }
}

/// The client thread's state for one session. Unchecked because only that thread accesses the variables.
private final class SessionLease: @unchecked Sendable {
  var lease: LeaseKeeper.RenewedLease?
  weak var keeper: LeaseKeeper?
  let over: AsyncStream<Never>
  private let end: AsyncStream<Never>.Continuation

  init() { (over, end) = AsyncStream.makeStream() }

  func finish() { end.finish() }
}
