// A member's lifecycle states, and the requests that each serves.
import NeedletailMVCC
import NeedletailMessages

@usableFromInline
package enum MemberState: UInt8, CaseIterable, Sendable {
  /// The identity and the membership may not be durable yet.
  case bootstrapping
  /// The member has no state from the cluster yet.
  case joining
  /// It has lost its database, and fetches a peer's. See `Rescue`.
  case rescuing
  /// Its auth state may be older than one that it has enforced before.
  case recovering
  case learner
  /// Also the state of a replica that serves.
  case voter
  /// It is stopping: it transfers leadership and completes the requests in flight, within a deadline.
  case draining
  case removed
  case failed
  /// The upstream denies this replica's identity. A member is never in this state.
  case denied
  /// A voter or learner whose data differs from a quorum's. Only clients see this state: Raft continues as before.
  case diverged

  /// Whether the member's auth state is unknown. Callers must not treat that as auth being disabled.
  @inlinable package var isCatchingUp: Bool { self == .joining || self == .rescuing || self == .recovering }

  package var successors: [MemberState] {
    switch self {
    case .bootstrapping: [.joining, .rescuing, .recovering, .learner, .voter, .removed]
    case .rescuing: [.joining, .recovering, .learner, .voter, .draining, .removed, .failed]
    case .joining, .recovering: [.learner, .voter, .draining, .removed, .failed]
    case .learner: [.voter, .draining, .removed, .failed]
    case .voter: [.draining, .removed, .failed]
    case .draining: [.removed, .failed]
    case .removed, .failed, .denied, .diverged: []
    }
  }

  /// `learnerReads`: a learner serves linearizable reads, as it does with `--read-leases=all`.
  package func admission(of request: RequestClass, learnerReads: Bool) -> Admission {
    switch self {
    case .bootstrapping: .reject(.catchingUp)
    case .joining, .rescuing, .recovering:
      request == .unauthenticated || request == .status ? .serve : .wait(.catchingUp)
    case .learner:
      request == .local || request == .snapshot || request == .status || (request == .read && learnerReads)
        ? .serve : .reject(.notForLearners)
    case .diverged: request == .local || request == .read || request == .otherOnKeys ? .reject(.corrupt) : .serve
    case .voter: .serve
    case .draining, .removed, .failed: .reject(.stopped)
    case .denied: request == .unauthenticated ? .serve : .reject(.permissionDenied)
    }
  }
}

package enum RequestClass: CaseIterable, Sendable {
  /// Needs no user, such as a health check.
  case unauthenticated
  /// The Status RPC. It is served while catching up, when operators need it most. It reveals no more than /metrics,
  /// which needs no user.
  case status
  case snapshot
  /// Serializable reads, which a member can serve from its own data, however old.
  case local
  /// Linearizable ranges, and read-only transactions.
  case read
  /// Writes, watches, locks and elections.
  case otherOnKeys
  case other

  package init(_ rpc: RPC, _ body: UnsafeRawBufferPointer) {
    switch rpc {
    case .status: self = .status
    case .snapshot: self = .snapshot
    // A malformed request gets the error of its handler.
    case .range, .rangeStream: self = (try? RangeRequestView(body))?.serializable ?? true ? .local : .read
    case .txn:
      self = (try? Transaction(parsing: body, partsMax: 1 << 14))?.isReadOnly == true ? .read : .otherOnKeys
    case .put, .deleteRange, .compact, .watch, .lock, .unlock, .campaign, .proclaim, .leader, .observe, .resign:
      self = .otherOnKeys
    default: self = rpc.access == .nobody ? .unauthenticated : .other
    }
  }
}

package enum Admission: Equatable, Sendable {
  case serve
  /// The request waits for a ReadIndex round, after which the member has caught up. The error is for a request that has
  /// waited already, or cannot wait.
  case wait(StatusError)
  case reject(StatusError)
}

extension StatusError {
  package static let catchingUp = StatusError(
    .unavailable, "needletail: this member is catching up with the cluster: retry, or use another endpoint")
  package static let notOnReplica = StatusError(.failedPrecondition, "needletail: not supported on a replica")
}
