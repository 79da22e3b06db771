// A request to a simulated member, and the checks of its order and its outcome.

import NeedletailClient
import NeedletailMember
import NeedletailMessages
import NeedletailRaft

final class SimulatedRequest {
  let rpc: RPC
  let body: [UInt8]
  var caller = Proposer.root
  /// The target of a request from one member to another.
  var target: NodeID?
  var command: ClusterCommand?
  /// No client records it in the history.
  var isUnattended = false
  /// For a keep-alive: its lease, and the grant that the ID had when it was sent.
  var renewal: (lease: Int64, grant: UInt64?)?
  /// For a write: its place among those of its process.
  var admission: (order: WriteOrder, place: Int)?
  var sent_ns: Int64 = 0
  var onResponse: (Response) throws -> Void = { _ in }
  /// Its index in `SimulatedCluster.requests`.
  var number = 0
  /// By its member's clock.
  var deadline_ns = UInt64.max
  /// Set by the response: the error if any, and the member's term at that time.
  var ending: (error: StatusError?, term: UInt64)?
  private(set) var isApplied = false
  unowned var member: SimulatedMember?

  init(_ rpc: RPC, _ request: some ProtoEncodable) { (self.rpc, body) = (rpc, request.encoded()) }

  init(_ range: RangeRequest) { (rpc, body) = (.range, range.encoded()) }

  init(_ command: ClusterCommand) { (rpc, body, self.command) = (command.rpc, command.request.body, command) }

  convenience init(renewing lease: Int64) {
    self.init(.leaseKeepAlive, LeaseRequest(lease))
    renewal = (lease, nil)
  }

  /// It may wait for another client without limit.
  var isPatient: Bool { rpc == .lock || rpc == .campaign }

  /// All renewals at a process share one stream.
  var reply: ReplyAddress {
    var reply = ReplyAddress(request: number)
    if renewal != nil { (reply.slot, reply.stream) = (1, 0) }
    (reply.startedAt_ns, reply.isPatient) = (UInt64(number), isPatient)
    return reply
  }

  var isLinearizableRead: Bool {
    rpc == .range && body.withUnsafeBytes { (try? RangeRequestView($0))?.serializable == false }
  }

  /// Checks S2: a request must not be submitted to Raft after its response. A proposal is bound to the term in which it
  /// was submitted, so an entry of a later term than the response's is a violation.
  func checkApplied(inTerm term: UInt64) throws(Violation) {
    defer { isApplied = true }
    guard !isApplied else { return }
    if let (order, place) = admission {
      guard place > order.applied else {
        throw Violation("request \(number) was overtaken by a later write of its member")
      }
      order.applied = place
    }
    guard let (error, endedTerm) = ending else { return }
    guard let error else { throw Violation("request \(number) succeeded before it was applied") }
    guard error != .noSpace, error != .tooManyRequests, term <= endedTerm else {
      throw Violation("request \(number) was submitted or applied after it had failed with: \(error.message)")
    }
  }
}

extension Proposer {
  static let root = Proposer.user(Caller(.certificate, UserTable.root, revision: .max))
}

/// O1: the writes that one process has admitted are applied in that order, if at all. A connection's are among them.
final class WriteOrder {
  var (admitted, applied) = (0, 0)
}
