// The state that a member stores with its log, and the state that it reports to the application.

/// Must be durable before any response that depends on it. Only `commit` may lag after a crash, since it is relearned.
package struct HardState: Equatable, Sendable {
  package var term: UInt64
  package var vote: NodeID
  package var commit: UInt64

  package init(term: UInt64 = 0, vote: NodeID = Node.none, commit: UInt64 = 0) {
    self.term = term
    self.vote = vote
    self.commit = commit
  }

  package var isEmpty: Bool { self == HardState() }
}

package enum Role: Sendable {
  case follower, candidate, leader, preCandidate
}

/// Volatile state, which need not be stored.
package struct SoftState: Equatable, Sendable {
  package var leader: NodeID
  package var role: Role
}

/// A read that may be served once `index` is applied locally.
package struct ReadState: Equatable, Sendable {
  package var index: UInt64
  package var context: [UInt8]

  package init(index: UInt64, context: [UInt8]) {
    self.index = index
    self.context = context
  }
}

/// A configuration, as stored in snapshots.
package struct ConfigState: Equatable, Sendable {
  package var voters: [NodeID]
  package var votersOutgoing: [NodeID]
  package var learners: [NodeID]
  package var learnersNext: [NodeID]
  package var autoLeave: Bool

  package init(
    voters: [NodeID] = [], votersOutgoing: [NodeID] = [], learners: [NodeID] = [], learnersNext: [NodeID] = [],
    autoLeave: Bool = false
  ) {
    self.voters = voters
    self.votersOutgoing = votersOutgoing
    self.learners = learners
    self.learnersNext = learnersNext
    self.autoLeave = autoLeave
  }

  /// Equality that ignores the order of the members.
  func isEquivalent(to other: ConfigState) -> Bool {
    voters.sorted() == other.voters.sorted() && votersOutgoing.sorted() == other.votersOutgoing.sorted()
      && learners.sorted() == other.learners.sorted() && learnersNext.sorted() == other.learnersNext.sorted()
      && autoLeave == other.autoLeave
  }
}

/// The state machine as of `index`. `data` is opaque to Raft.
package struct Snapshot: Equatable, Sendable {
  private struct Fields: Equatable, Sendable {
    var index: UInt64 = 0
    var term: UInt64 = 0
    var members = ConfigState()
    var data: [UInt8] = []
  }

  private final class Box: Sendable {
    let fields: Fields

    init(_ fields: Fields) { self.fields = fields }
  }

  /// Nil if all fields are empty. The fields are boxed because every message has a snapshot field, few use it, and
  /// messages are copied often.
  private var box: Box?
  private var fields: Fields {
    get { box?.fields ?? Fields() }
    set { box = Box(newValue) }
  }

  package init(index: UInt64 = 0, term: UInt64 = 0, members: ConfigState = ConfigState(), data: [UInt8] = []) {
    let fields = Fields(index: index, term: term, members: members, data: data)
    if fields != Fields() { box = Box(fields) }
  }

  package init() {}

  package var index: UInt64 {
    get { box?.fields.index ?? 0 }
    set { fields.index = newValue }
  }
  package var term: UInt64 {
    get { box?.fields.term ?? 0 }
    set { fields.term = newValue }
  }
  package var members: ConfigState {
    get { fields.members }
    set { fields.members = newValue }
  }
  package var data: [UInt8] {
    get { fields.data }
    set { fields.data = newValue }
  }

  package static func == (one: Snapshot, other: Snapshot) -> Bool {
    one.box === other.box || one.fields == other.fields
  }

  package var isEmpty: Bool { index == 0 }
}

/// The state that the application polls frequently.
package struct Standing: Equatable, Sendable {
  package var role: Role
  package var leader: NodeID
  package var term: UInt64
  package var committed: UInt64
  package var applied: UInt64
  package var lastIndex: UInt64
  /// Whether this leader may have a configuration change in flight.
  package var isChangingMembers: Bool
}
