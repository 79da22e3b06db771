// A keep-alive stream must respond in the order of its requests. Renewals can overtake each other: they are forwarded
// concurrently, sent again after an election, or wait for an entry about their lease. Members and replicas both use this.
import NeedletailMessages

struct RenewalOrder<Effect> {
  private struct Stream {
    /// The places of the next request and of the next response. They wrap around, and skip 0.
    var next: UInt16 = 1
    var due: UInt16 = 1
    /// The responses that wait for an earlier one, by place.
    var early: [UInt16: Effect] = [:]

    static func place(after place: UInt16) -> UInt16 { place == .max ? 1 : place + 1 }
  }

  /// The streams with an outstanding request.
  private var streams: [CallID: Stream] = [:]

  var isEmpty: Bool { streams.isEmpty }

  /// Returns the address with its place in the stream. It must get exactly one response. A connection has far fewer
  /// outstanding requests than there are places.
  mutating func admit(_ address: ReplyAddress) -> ReplyAddress {
    func take(from stream: inout Stream) -> UInt16 {
      let following = Stream.place(after: stream.next)
      return following == stream.due ? 0 : exchange(&stream.next, with: following)
    }
    var address = address
    address.place = take(from: &streams[CallID(address), default: Stream()])
    return address
  }

  /// Holds back the responses among `effects` that are early, and adds those whose turn has come. `address` is nil for
  /// an effect that is no response.
  mutating func order(_ effects: [Effect], address: (Effect) -> ReplyAddress?) -> [Effect] {
    guard !streams.isEmpty else { return effects }
    var ordered: [Effect] = []
    ordered.reserveCapacity(effects.count)
    for effect in effects {
      guard let reply = address(effect), reply.place != 0, var stream = streams.removeValue(forKey: CallID(reply))
      else {
        ordered.append(effect)
        continue
      }
      var due: Effect?
      if reply.place == stream.due { due = effect } else { stream.early[reply.place] = effect }
      while let response = due {
        ordered.append(response)
        stream.due = Stream.place(after: stream.due)
        due = stream.early.removeValue(forKey: stream.due)
      }
      if stream.due != stream.next { streams[CallID(reply)] = stream }
    }
    return ordered
  }
}
