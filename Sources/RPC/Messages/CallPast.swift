// What has happened to a call since it arrived. The queues in which calls wait differ, and this record passes through all
// of them.

/// A trivial struct. The empty value belongs to a call that has just arrived.
@frozen @usableFromInline
package struct CallPast: Sendable {
  @frozen @usableFromInline
  package enum Wait: UInt8, CaseIterable, Sendable {
    /// For the confirmation of a ReadIndex round.
    case quorum
    /// For this member to apply the confirmed index.
    case apply
    case disk
    /// Behind other calls.
    case queue
    /// For the client.
    case send
  }

  /// When the call arrived; 0 in the empty value.
  @usableFromInline package var since_ns: UInt64
  /// The wait whose time has not been added yet. `.quorum` stands for the whole wait for `ticket`.
  @usableFromInline package var awaited: Wait?
  /// The call's ticket at the `ReadGate`, if it has taken one.
  @usableFromInline package var ticket: UInt64 = 0
  /// The call has passed ReadIndex, or has been found not to need it.
  @usableFromInline package var isConfirmed = false
  @usableFromInline package var diskWaits: UInt8 = 0
  /// They saturate after 71 minutes.
  @usableFromInline
  var times_us: (quorum: UInt32, apply: UInt32, disk: UInt32, queue: UInt32, send: UInt32) = (0, 0, 0, 0, 0)

  @inlinable package init(since_ns: UInt64 = 0) { self.since_ns = since_ns }

  package init(since_ns: UInt64, ticket: UInt64) {
    (self.since_ns, self.ticket, awaited) = (since_ns, ticket, .quorum)
  }

  @inlinable package var isEmpty: Bool { since_ns == 0 }

  @inlinable package func time_ns(_ wait: Wait) -> UInt64 { UInt64(self[wait]) &* 1_000 }

  package mutating func add(_ wait: Wait, ns: UInt64) { self[wait] = UInt32(clamping: UInt64(self[wait]) + ns / 1_000) }

  /// Adds the time until `end_ns` that no wait accounts for yet. That includes the call's failed attempts, which are short.
  package mutating func add(_ wait: Wait, until end_ns: UInt64) {
    let (quorum, apply, disk, queue, send) = times_us
    let known_ns = since_ns + (UInt64(quorum) + UInt64(apply) + UInt64(disk) + UInt64(queue) + UInt64(send)) * 1_000
    if end_ns > known_ns { add(wait, ns: end_ns - known_ns) }
  }

  @inlinable subscript(wait: Wait) -> UInt32 {
    get {
      switch wait {
      case .quorum: times_us.quorum
      case .apply: times_us.apply
      case .disk: times_us.disk
      case .queue: times_us.queue
      case .send: times_us.send
      }
    }
    set {
      switch wait {
      case .quorum: times_us.quorum = newValue
      case .apply: times_us.apply = newValue
      case .disk: times_us.disk = newValue
      case .queue: times_us.queue = newValue
      case .send: times_us.send = newValue
      }
    }
  }
}
