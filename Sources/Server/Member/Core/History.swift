// How the members agree on the ID of their history, and what the `HistoryRecord` holds.
//
// The leader draws the ID once every other member has announced that it knows none and has applied an entry of the leader's term.
// Such a member follows no earlier leader, so no second ID can exist. The other members inherit the ID. A member announces it only
// when it is durable.
//
// The ID is not a log entry, because a member would miss it if it received a snapshot.
import NeedletailRaft

struct History {
  private let options: ConsensusOptions
  private var durable: HistoryRecord
  private var wanted: HistoryRecord
  private var inFlight: HistoryRecord?
  /// When to write `wanted`. Nil if it is durable or in flight.
  private(set) var nextDeadline_ns: UInt64?

  init(_ record: HistoryRecord, _ options: ConsensusOptions) {
    self.options = options
    durable = record
    wanted = record
  }

  var needsID: Bool { wanted.id == 0 }
  var isForced: Bool { wanted.isForced }
  var isDiverged: Bool { wanted.isDiverged }
  var lastKnownMembers: [MemberRecord] { wanted.members }

  func claim(appliedTerm: UInt64) -> HistoryClaim {
    HistoryClaim(id: durable.id, term: needsID ? appliedTerm : 0)
  }

  // MARK: Changes

  mutating func adopt(_ id: UInt64) {
    assert(needsID && id != 0)
    wanted.id = id
    schedule()
  }

  mutating func set(isDiverged: Bool) {
    wanted.isDiverged = isDiverged
    schedule()
  }

  mutating func follow(_ table: MemberTable) {
    guard !table.records.isEmpty else { return }
    wanted.members = table.records.count > 1 ? table.listed : []
    schedule()
  }

  /// The final record of a member that stops permanently.
  var superseded: HistoryRecord {
    var record = wanted
    record.isSuperseded = true
    return record
  }

  // MARK: Writing

  private mutating func schedule(at_ns: UInt64 = 0) {
    nextDeadline_ns = inFlight == nil && wanted != durable ? nextDeadline_ns ?? at_ns : nil
  }

  mutating func write(now_ns: UInt64, _ effects: inout Effects) {
    guard let due_ns = nextDeadline_ns, due_ns <= now_ns else { return }
    (inFlight, nextDeadline_ns) = (wanted, nil)
    effects.append(.storage(.saveHistory(wanted)))
  }

  /// True if the ID has become durable.
  mutating func saved(failure: String?, now_ns: UInt64, _ effects: inout Effects) -> Bool {
    guard let record = inFlight.take() else { return false }
    if let failure {
      effects.log(.warning, "cannot write the history file; retrying", ["why": failure])
      schedule(at_ns: now_ns + 10 * options.second_ns)
      return false
    }
    let isNew = record.id != durable.id
    durable = record
    schedule()
    guard isNew else { return false }
    effects.append(.record(.historyKnown))
    effects.log(.info, "stored the cluster's history ID", ["history-id": hex(record.id)])
    return true
  }

  func checkInvariants() {
    precondition(durable.id == 0 || durable.id == wanted.id, "a history's ID has changed")
    precondition(wanted == durable || inFlight != nil || nextDeadline_ns != nil, "a change is not written")
  }
}
