// Rejects writes beyond this reactor's in-flight limit, and RPCs that the member does not serve in its current state.
import NeedletailMember
import NeedletailMessages
import NeedletailServices
import NeedletailTransport

package struct LimitsInterceptor: Interceptor {
  private let writesMax: Int
  /// This reactor's writes that await their response.
  package private(set) var writesInFlight = 0
  /// Set at each batch. Every RPC of every frontend is checked against it here.
  package var state = MemberState.voter
  package var learnerReads = false

  package init(writesMax: Int) { self.writesMax = writesMax }

  @inline(__always)
  package mutating func started(_ rpc: RPC, by client: ClientAPIVersion) { if rpc.isWrite { writesInFlight &+= 1 } }

  @inline(__always)
  package mutating func admit(_ call: Call) throws(StatusError) {
    if _slowPath(writesInFlight > writesMax), call.rpc.isWrite { throw StatusError.tooManyRequests }
    if _slowPath(state != .voter) { try admitRestricted(call) }
  }

  func admission(of request: RequestClass) -> Admission { state.admission(of: request, learnerReads: learnerReads) }

  @inline(never)
  private func admitRestricted(_ call: Call) throws(StatusError) {
    switch admission(of: RequestClass(call.rpc, call.body)) {
    case .serve: break
    case .wait(let error), .reject(let error): throw error
    }
  }

  @inline(__always)
  package mutating func finished(_ call: Call, _ outcome: Outcome) {
    if call.rpc.isWrite { writesInFlight &-= 1 }
  }
}
