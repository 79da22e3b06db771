// Calls that wait for a thread. Connections take turns, and the calls of one connection keep their order.
import NeedletailMember
import NeedletailMessages

struct CallQueue<Job> {
  struct Call {
    let job: Job
    let reply: ReplyAddress
    /// The places that it takes in the queue.
    let places: Int
    let since_ns: UInt64
  }

  private var lanes: [CallID.Connection: (calls: [Call], places: Int)] = [:]
  /// The connections with calls, the next one first.
  private var turns: [CallID.Connection] = []
  private(set) var places = 0

  var isEmpty: Bool { turns.isEmpty }

  func places(of connection: CallID.Connection) -> Int { lanes[connection]?.places ?? 0 }

  mutating func add(_ call: Call) {
    let connection = CallID(call.reply).connection
    if lanes[connection] == nil { turns.append(connection) }
    lanes[connection, default: ([], 0)].calls.append(call)
    lanes[connection]?.places += call.places
    places += call.places
  }

  mutating func take() -> Call? {
    guard let connection = turns.first, var lane = lanes.removeValue(forKey: connection) else { return nil }
    let call = lane.calls.removeFirst()
    turns.removeFirst()
    places -= call.places
    if !lane.calls.isEmpty {
      lanes[connection] = (lane.calls, lane.places - call.places)
      turns.append(connection)
    }
    return call
  }

  /// Removes and returns the matching calls of one connection, or of all.
  mutating func remove(of only: CallID.Connection? = nil, where matches: (Call) -> Bool) -> [Call] {
    var removed: [Call] = []
    for connection in only.map({ [$0] }) ?? turns {
      guard let calls = lanes[connection]?.calls, calls.contains(where: matches) else { continue }
      removed += calls.filter(matches)
      let kept = calls.filter { !matches($0) }
      lanes[connection] = kept.isEmpty ? nil : (kept, kept.reduce(0) { $0 + $1.places })
    }
    places -= removed.reduce(0) { $0 + $1.places }
    if let only, turns.count > lanes.count {
      turns.removeAll { $0 == only }
    } else if turns.count > lanes.count {
      turns.removeAll { [lanes] in lanes[$0] == nil }
    }
    return removed
  }
}
