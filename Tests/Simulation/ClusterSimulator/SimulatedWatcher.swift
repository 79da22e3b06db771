// A client with a watch stream. It is attached to one member at a time, and resumes its watches on the next.

import NeedletailMessages
import NeedletailRaft
import NeedletailServices

struct SimulatedWatcher {
  struct Watch {
    /// Nil for all keys.
    let key: [UInt8]?
    /// The client would resume after this revision.
    var position: Int64 = 1
    /// Whether the watch is created on the current stream.
    var isCreated = false

    func wants(_ event: WatchEvent) -> Bool { key.map { $0 == event.kv.key } ?? true }
  }

  /// A watch's ID is its index plus one.
  var watches: [Watch]
  /// Nil while it is not attached to a member.
  var attachment: (member: NodeID, life: Int, stream: ResponseStream)?
  /// The number of streams so far, which is also the current stream's ID.
  var streamCount: UInt32 = 0

  init(keys: [[UInt8]?]) { watches = keys.map { Watch(key: $0) } }

  var position: Int64 { watches.map(\.position).min() ?? 0 }
}
