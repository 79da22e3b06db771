// The state of one Lock or Election call in flight.
import NeedletailMember
import NeedletailMessages

final class RecipeCall {
  enum Step {
    /// A lease is being granted for the call.
    case granting
    /// The transaction that creates the key is in flight.
    case entering
    /// The lease already had a key in the queue, and its value is being updated.
    case showing
    /// Queued behind other keys.
    case waiting
    /// The key is first, and a ReadIndex round confirms that.
    case confirming
    /// The key is first, and is being written again because another member's call has written it.
    case claiming
    /// A write is in flight, and its result completes the call.
    case writing

    var awaitsWrite: Bool { self != .waiting && self != .confirming }
  }

  let number: UInt32
  let request: RecipeRequest
  let reply: ReplyAddress
  /// The user whose permissions apply to the call's reads and writes.
  let caller: Caller?
  var step = Step.entering
  var lease: Int64
  var place: QueueEntry?
  /// The response header of the transaction that entered the queue.
  var entered = ResponseHeader()
  /// Whether the call was ever queued behind another key.
  var hasWaited = false
  /// The watches on the call's own key and on its predecessor, while it waits.
  var ownWatch: Int64?
  var predecessorWatch: Int64?
  /// The neighboring calls in the same queue. Unowned, because releasing a long queue would recurse once per call.
  unowned var before: RecipeCall?
  unowned var after: RecipeCall?
  /// The client no longer waits for the response.
  var isAbandoned = false

  init(_ number: UInt32, _ request: RecipeRequest, _ reply: ReplyAddress, _ caller: Caller?) {
    self.caller = caller
    self.number = number
    self.request = request
    self.reply = reply
    switch request {
    case .lock(_, let lease), .campaign(_, let lease, _): self.lease = lease
    case .proclaim(let leader, _), .resign(let leader): lease = leader.lease
    case .unlock: lease = 0
    }
  }

  var isCampaign: Bool { if case .campaign = request { true } else { false } }

  /// The value to store in the call's key.
  var value: [UInt8] {
    switch request {
    case .campaign(_, _, let value), .proclaim(_, let value): value
    default: []
    }
  }
}

/// One Observe call.
final class LeaderObserver {
  /// The observer pauses when its client has this many unread bytes.
  static let budget = 64 << 10

  let stream: ResponseStream
  let caller: Caller?
  let prefix: [UInt8]
  let prefixEnd: [UInt8]
  /// The leader's key, or nil while there is no leader.
  var leader: [UInt8]?
  /// A hash of the last pair sent, without the fields that every write changes. The value itself may be large.
  var fingerprint: Int?
  /// The first revision not seen.
  var next: UInt64 = 0
  var watch: Int64?
  var postedBytes = 0
  /// Waiting for the client to read. The observer then resumes from `next`.
  var isPaused = false

  init(_ stream: ResponseStream, name: [UInt8], by caller: Caller?) {
    self.stream = stream
    self.caller = caller
    (prefix, prefixEnd) = QueueKeys.bounds(name)
  }

  var outstandingBytes: Int { postedBytes - stream.consumedBytes }
}
