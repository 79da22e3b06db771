// Refuses writes beyond what this reactor may have on their way, and of a member without a vote nearly everything, as etcd does.
import NeedletailMessages
import NeedletailServices
import NeedletailTransport

package struct LimitsInterceptor: Interceptor {
  private let writesMax: Int
  /// Writes of this reactor whose answers have not come back.
  package private(set) var writesInFlight = 0
  /// Set at each batch.
  package var isLearner = false
  /// Set at each batch: see `UserBoard.isUntrusted`. Every RPC of every frontend passes this check.
  package var isAuthUntrusted = false

  package init(writesMax: Int) { self.writesMax = writesMax }

  @inline(__always)
  package mutating func admit(_ call: Call) throws(StatusError) {
    // Counted first: a refused write is finished, too.
    if call.rpc.isWrite { writesInFlight &+= 1 }
    if _slowPath(writesInFlight > writesMax) { throw StatusError.tooManyRequests }
    if _slowPath(isLearner || isAuthUntrusted) { try admitRestricted(call) }
  }

  @inline(never)
  private func admitRestricted(_ call: Call) throws(StatusError) {
    if isLearner, !LimitsInterceptor.servesLearner(call) { throw StatusError.notForLearners }
    if isAuthUntrusted, call.rpc.access != .nobody { throw StatusError.catchingUp }
  }

  /// What a learner knows may be old, and nobody counts on it yet.
  private static func servesLearner(_ call: Call) -> Bool {
    switch call.rpc {
    case .status, .snapshot: true
    case .range, .rangeStream: (try? RangeRequestView(call.body))?.serializable ?? true
    default: false
    }
  }

  @inline(__always)
  package mutating func finished(_ call: Call, _ outcome: Outcome, _ connection: ConnectionPointer?) {
    if call.rpc.isWrite { writesInFlight &-= 1 }
  }
}
