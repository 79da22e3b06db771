// Other members' proposals, on the leader. They enter the log in the order in which their member has made them, because
// a client's pipelined writes depend on that order.
import NeedletailRaft

struct PeerProposals {
  /// Beyond this, proposals are dropped, and their clients time out.
  private static var bytesMax: Int { 64 << 20 }

  /// Raft drops proposals during a leadership transfer and while too much is in flight.
  private var postponed: [(message: Message, deadline_ns: UInt64)] = []
  private var byteCount = 0
  /// The last proposal that each member has sent in `term`.
  private var last: [NodeID: ProposalID] = [:]
  private var term: UInt64 = 0

  var isEmpty: Bool { postponed.isEmpty }

  /// Whether Raft may get the message now. Otherwise it is queued behind earlier ones, or dropped.
  mutating func admit(_ message: Message, until deadline_ns: UInt64, _ node: RaftNode) -> Bool {
    guard node.leads(message.logTerm) else { return true }
    guard !isOvertaken(message) || mutant(.lateProposalAccepted) else { return false }
    guard !postponed.isEmpty, !mutant(.proposalsOvertakePostponed) else { return true }
    postpone(message, until: deadline_ns, node)
    return false
  }

  /// A connection that its member has given up can still deliver a message after those of the next connection.
  private mutating func isOvertaken(_ message: Message) -> Bool {
    guard let name = message.entries.last?.name else { return false }
    if term != message.logTerm { (term, last) = (message.logTerm, [:]) }
    if let known = last[message.from], known.origin == name.origin, known.sequence > name.sequence { return true }
    last[message.from] = name
    return false
  }

  /// Queues the message if this member still leads the term in which it was proposed.
  mutating func postpone(_ message: Message, until deadline_ns: UInt64, _ node: RaftNode) {
    guard node.leads(message.logTerm), byteCount + Self.size(of: message) <= Self.bytesMax else { return }
    postponed.append((message, deadline_ns))
    byteCount += Self.size(of: message)
  }

  /// Passes the queued messages to Raft until it drops one again.
  mutating func retry(_ node: RaftNode, now_ns: UInt64) {
    var count = 0
    for (message, deadline_ns) in postponed {
      if deadline_ns > now_ns, node.leads(message.logTerm) {
        do { try node.step(message) } catch { if case .proposalDropped = error { break } }
      }
      count += 1
      byteCount -= Self.size(of: message)
    }
    postponed.removeFirst(count)
  }

  private static func size(of message: Message) -> Int { message.entries.reduce(0) { $0 + $1.data.count } }

  func checkInvariants() { precondition(byteCount == postponed.reduce(0) { $0 + Self.size(of: $1.message) }) }
}
