// The safety invariants of a cluster, checked from a global view.

import NeedletailMember
import NeedletailRaft
import NeedletailSimulator

package struct Violation: Error, CustomStringConvertible, Equatable {
  package let description: String

  init(_ description: String) { self.description = description }
}

struct ClusterInvariants {
  private var leaders: [UInt64: NodeID] = [:]
  /// The leader of the highest term that has had one.
  private(set) var latestLeader = (id: Node.none, term: UInt64(0))
  private var votes: [[UInt64]: NodeID] = [:]
  private var committed: [UInt64: Entry] = [:]
  /// A hash of each entry's result. Responses and revisions must be the same on every member.
  private var outcomes: [UInt64: UInt64] = [:]
  /// The log index of each command.
  private var places: [Int: UInt64] = [:]
  /// All memberships so far, each with the index of the entry that created it.
  private(set) var memberships: [(index: UInt64, state: ConfigState)]

  init(_ initialMembers: ConfigState) { memberships = [(1, initialMembers)] }

  /// The newest membership that any member has applied.
  var membership: ConfigState { memberships.last?.state ?? ConfigState() }

  /// Each term has at most one leader.
  mutating func check(leader node: NodeID, term: UInt64) throws(Violation) {
    if term > latestLeader.term { latestLeader = (node, term) }
    guard let other = leaders.updateValue(node, forKey: term), other != node else { return }
    throw Violation("\(other) and \(node) both lead in term \(term)")
  }

  /// A member votes at most once per term, even across crashes.
  mutating func check(sent message: Message) throws(Violation) {
    guard message.type == .voteResponse, !message.reject else { return }
    guard let other = votes.updateValue(message.to, forKey: [message.from, message.term]), other != message.to
    else { return }
    throw Violation("\(message.from) voted for \(other) and for \(message.to) in term \(message.term)")
  }

  /// A committed entry is the same on every member and never changes. Returns true the first time that it is seen.
  mutating func check(committed entry: Entry, at node: NodeID) throws(Violation) -> Bool {
    guard let known = committed.updateValue(entry, forKey: entry.index) else { return true }
    if known == entry { return false }
    throw Violation("\(node) commits \(entry), which was committed as \(known)")
  }

  /// A quorum of the membership in force must hold a newly committed entry. The leader may not have applied the last
  /// change before the entry yet, so a quorum of the previous membership also suffices.
  func check(holders: (NodeID) -> Bool, of entry: Entry) throws(Violation) {
    let before = memberships.filter { $0.index < entry.index }.suffix(2)
    guard !before.isEmpty, !before.contains(where: { $0.state.hasQuorum(holders) }) else { return }
    throw Violation("entry \(entry.index) of term \(entry.term) is committed, and no quorum holds it")
  }

  /// A command is applied at most once, however often it was proposed.
  mutating func check(command number: Int, at index: UInt64) throws(Violation) {
    guard let known = places.updateValue(index, forKey: number), known != index else { return }
    throw Violation("command \(number) was applied twice, by entries \(known) and \(index)")
  }

  func index(ofCommand number: Int) -> UInt64? { places[number] }

  /// S1: a store's configuration must result from the bootstrap and the committed changes up to its last entry. Only a
  /// member without entries may have no configuration.
  func check(config: ConfigState, at index: UInt64, of name: String) throws(Violation) {
    let expected = memberships.last { $0.index <= max(index, 1) }?.state
    guard config != expected, index > 0 || config != ConfigState() else { return }
    throw Violation("\(name) has the configuration \(config) at entry \(index), which no bootstrap or change has made")
  }

  /// An entry has the same result on every member.
  mutating func check(outcome: UInt64, of index: UInt64, at node: NodeID) throws(Violation) {
    guard let known = outcomes.updateValue(outcome, forKey: index), known != outcome else { return }
    throw Violation("applying entry \(index) gave a different result at \(node) than before")
  }

  /// A membership change has the same result on every member. Returns the previous membership if this member is the
  /// first to apply the change.
  mutating func check(
    membership state: ConfigState, from index: UInt64, at node: NodeID
  ) throws(Violation) -> ConfigState? {
    if let known = memberships.first(where: { $0.index == index }) {
      if known.state == state { return nil }
      throw Violation("entry \(index) makes the membership \(state) at \(node), and made it \(known.state) before")
    }
    // Changes are first applied in log order, so a new one must follow the newest known one.
    guard let last = memberships.last, last.index < index else {
      throw Violation("\(node) changes the membership at \(index), but no other member did")
    }
    memberships.append((index, state))
    return last.state
  }
}

extension ConfigState {
  func hasQuorum(_ isIn: (NodeID) -> Bool) -> Bool {
    JointQuorum(incoming: MemberSet(voters), outgoing: MemberSet(votersOutgoing)).voteResult { isIn($0) } == .won
  }

  init(_ config: MemberConfig) {
    self.init(
      voters: config.voters.incoming.ids, votersOutgoing: config.voters.outgoing.ids, learners: config.learners.ids,
      learnersNext: config.learnersNext.ids, autoLeave: config.autoLeave)
  }
}

extension [UInt8] {
  /// Eight bytes, big-endian.
  init(number: UInt64) { self = (0..<8).map { UInt8(truncatingIfNeeded: number >> (56 - 8 * UInt64($0))) } }

  /// The bytes as a big-endian number.
  var number: UInt64 { reduce(0) { $0 << 8 | UInt64($1) } }
}
