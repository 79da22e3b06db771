// Renews all leases of a client on one keep-alive stream, which is reopened whenever it is lost. It has no thread.

import NeedletailMessages

package final class LeaseKeeper {
  /// A lease that is being renewed.
  package final class RenewedLease {
    package let id: Int64
    /// The TTL in the last response, in seconds. It is 0 before the first response.
    package fileprivate(set) var ttl: Int64 = 0
    /// When the next renewal is due, and when the lease may expire if no response arrives.
    fileprivate var due: Instant
    package fileprivate(set) var end: Instant
    /// When the unanswered renewals were sent. The server's TTL may have begun at that time, however late its response.
    fileprivate var sent: [Instant] = []
    fileprivate var isOver = false
    fileprivate let onResponse: (LeaseResponse) -> Void
    fileprivate let ended: (ClientError?) -> Void

    fileprivate init(
      _ id: Int64, end: Instant, onResponse: @escaping (LeaseResponse) -> Void, ended: @escaping (ClientError?) -> Void
    ) {
      self.id = id
      self.onResponse = onResponse
      self.ended = ended
      due = .now
      self.end = end
    }
  }

  private let dispatcher: Dispatcher
  private var call: StreamCall?
  private var kept: [RenewedLease] = []

  package init(_ dispatcher: Dispatcher) { self.dispatcher = dispatcher }

  /// Renews a lease three times per TTL. `ttl` is its TTL as of `since`, or 0 if unknown.
  ///
  /// `ended` is called at most once. It gets nil if the server reports that the lease is gone, or one TTL after
  /// the last confirmed renewal was sent. Otherwise it gets the error that prevents renewal.
  package func keep(
    _ id: Int64, ttl: Int64 = 0, since: Instant = .now, onResponse: @escaping (LeaseResponse) -> Void,
    ended: @escaping (ClientError?) -> Void
  ) -> RenewedLease {
    let end = ttl > 0 ? since + .seconds(min(ttl, 1 << 30)) : .never
    let lease = RenewedLease(id, end: end, onResponse: onResponse, ended: ended)
    kept.append(lease)
    if call == nil { open() }
    return lease
  }

  /// Stops renewing a lease, so that it expires.
  package func drop(_ lease: RenewedLease) {
    lease.isOver = true
    kept.removeAll { $0 === lease }
    guard kept.isEmpty, let call else { return }
    dispatcher.close(call)
    self.call = nil
  }

  /// Sends the renewals that are due and ends the expired leases. Returns the time at which to call it again.
  package func turn() -> Instant {
    let now = Instant.now
    for lease in kept where lease.end <= now { end(lease, nil) }
    var next = Instant.never
    for lease in kept {
      if lease.due <= now, let call, dispatcher.send(LeaseRequest(lease.id).encoded(), on: call) {
        // The response resets this, using the TTL that it carries.
        lease.due = now + interval(lease)
        lease.sent.append(now)
      }
      next = min(next, lease.end, call?.isOpen == true ? lease.due : .never)
    }
    return next
  }

  private func interval(_ lease: RenewedLease) -> Duration {
    .milliseconds(max(100, min(lease.ttl, 1 << 30) * 1000 / 3))
  }

  private func open() {
    let call = StreamCall(
      .leaseKeepAlive, opened: { [unowned self] in begin() }, received: { [unowned self] in take($0) },
      ended: { [unowned self] in lost($0) })
    self.call = call
    dispatcher.open(call)
  }

  private func begin() -> [[UInt8]] {
    let now = Instant.now
    for lease in kept { (lease.due, lease.sent) = (now + interval(lease), [now]) }
    return kept.map { LeaseRequest($0.id).encoded() }
  }

  private func take(_ body: UnsafeRawBufferPointer) {
    guard let response = try? LeaseResponse(body) else { return }
    for lease in kept where lease.id == response.id {
      guard response.ttl > 0 else {
        end(lease, nil)
        continue
      }
      lease.ttl = response.ttl
      // Responses come in order. Without a renewal of its own, this one is for another holder of the same lease.
      if !lease.sent.isEmpty {
        let sent = lease.sent.removeFirst()
        (lease.due, lease.end) = (
          (lease.sent.last ?? sent) + interval(lease), sent + .seconds(min(response.ttl, 1 << 30))
        )
      }
      lease.onResponse(response)
    }
  }

  private func lost(_ error: ClientError) -> Bool {
    switch error {
    case .disconnected, .outcomeUnknown, .unreachable:
      // A lease with an unknown TTL has no expiry time here, so it would otherwise wait forever.
      if case .unreachable = error { for lease in kept where lease.end == .never { end(lease, error) } }
      return !kept.isEmpty
    case .server(let status) where status.code == .unavailable: return !kept.isEmpty
    default: break
    }
    for lease in kept { end(lease, error) }
    return false
  }

  private func end(_ lease: RenewedLease, _ error: ClientError?) {
    guard !lease.isOver else { return }
    lease.isOver = true
    kept.removeAll { $0 === lease }
    lease.ended(error)
    if kept.isEmpty, let call {
      dispatcher.close(call)
      self.call = nil
    }
  }
}
