// A member's lifecycle, and what it serves in each state.
import NeedletailMessages

@usableFromInline
package enum MemberState: UInt8, CaseIterable, Sendable {
  /// The identity and the membership may not be durable yet.
  case bootstrapping
  /// The member has no state from the cluster yet.
  case joining
  /// Its auth state may be older than one that it has enforced before.
  case recovering
  case learner
  case voter
  /// It is stopping: it transfers leadership and completes the requests in flight, within a deadline.
  case draining
  case removed
  case failed

  /// Its auth state is unknown, which never means that auth is disabled.
  @inlinable package var isCatchingUp: Bool { self == .joining || self == .recovering }

  package var successors: [MemberState] {
    switch self {
    case .bootstrapping: [.joining, .recovering, .learner, .voter, .removed]
    case .joining, .recovering: [.learner, .voter, .draining, .removed, .failed]
    case .learner: [.voter, .draining, .removed, .failed]
    case .voter: [.draining, .removed, .failed]
    case .draining: [.removed, .failed]
    case .removed, .failed: []
    }
  }

  package func admission(of request: RequestClass) -> Admission {
    switch (self, request) {
    case (.bootstrapping, _): .reject(.catchingUp)
    case (.joining, .unauthenticated), (.recovering, .unauthenticated): .serve
    case (.joining, .local), (.joining, .other), (.recovering, .local), (.recovering, .other): .wait(.catchingUp)
    case (.learner, .local): .serve
    case (.learner, .unauthenticated), (.learner, .other): .reject(.notForLearners)
    case (.voter, _): .serve
    case (.draining, _), (.removed, _), (.failed, _): .reject(.stopped)
    }
  }
}

package enum RequestClass: CaseIterable, Sendable {
  /// Needs no user, such as a health check.
  case unauthenticated
  /// Status, Snapshot and serializable reads: what a member can serve from its own data, however old.
  case local
  case other

  package init(_ rpc: RPC, _ body: UnsafeRawBufferPointer) {
    switch rpc {
    case .status, .snapshot: self = .local
    // A malformed request gets the error of its handler.
    case .range, .rangeStream: self = (try? RangeRequestView(body))?.serializable ?? true ? .local : .other
    default: self = rpc.access == .nobody ? .unauthenticated : .other
    }
  }
}

package enum Admission: Equatable, Sendable {
  case serve
  /// A ReadIndex round ends the state. The error is for a request that has waited already, or cannot wait.
  case wait(StatusError)
  case reject(StatusError)
}

extension StatusError {
  package static let catchingUp = StatusError(
    .unavailable, "needletail: this member is catching up with the cluster: retry, or use another endpoint")
}
