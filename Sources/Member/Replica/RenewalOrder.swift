// Renewals are forwarded concurrently, but a keep-alive stream must respond in the order of its requests.
import NeedletailMessages

struct RenewalOrder {
  private struct Stream {
    var requests: UInt64 = 0
    var responses: UInt64 = 0
    /// The responses that wait for an earlier one, by place.
    var early: [UInt64: ReplicaEffect] = [:]
  }

  /// The streams with an outstanding request.
  private var streams: [CallID: Stream] = [:]

  mutating func admit(_ request: inout ForwardedRequest) {
    guard request.rpc == .leaseKeepAlive, let reply = request.reply, !mutant(.replicaReordersRenewals) else { return }
    let id = CallID(reply)
    request.place = streams[id]?.requests ?? 0
    streams[id, default: Stream()].requests += 1
  }

  /// Holds back the responses among `effects` that are early, and adds those whose turn has come.
  mutating func order(_ effects: [ReplicaEffect]) -> [ReplicaEffect] {
    guard !streams.isEmpty else { return effects }
    var ordered: [ReplicaEffect] = []
    for effect in effects {
      guard case .respond(let request, _) = effect, let place = request.place, let id = request.reply.map(CallID.init),
        var stream = streams.removeValue(forKey: id)
      else {
        ordered.append(effect)
        continue
      }
      stream.early[place] = effect
      while let due = stream.early.removeValue(forKey: stream.responses) {
        ordered.append(due)
        stream.responses += 1
      }
      if stream.responses < stream.requests { streams[id] = stream }
    }
    return ordered
  }
}
