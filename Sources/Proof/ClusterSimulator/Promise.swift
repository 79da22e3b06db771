// What a member's log and tree have reported as durable. It must find that again after every crash.

import NeedletailMember
import NeedletailRaft
import NeedletailWAL

struct Promise {
  var term: UInt64 = 0
  var vote = Node.none
  var last = EntryID(term: 0, index: 0)
  /// A write in flight may have replaced entries from here on.
  var replacedFrom = UInt64.max
  /// The last entry in a checkpoint.
  var applied: UInt64 = 0

  func check(_ recovered: Recovered, of member: SimulatedMember) throws(Violation) {
    let (opened, start) = (recovered.opened, recovered.start)
    // With its newest meta page gone, a tree may go back to the checkpoint before, if the log still has what follows.
    guard start.index >= applied || member.isTreeDamaged else {
      throw Violation("\(member) lost its checkpoint at \(applied), and has one at \(start.index)")
    }
    let state = opened.entries.hardState
    guard state.term > term || (state.term == term && (state.vote == vote || vote == 0)) else {
      throw Violation("\(member) persisted term \(term) and vote \(vote), and has \(state)")
    }
    if let promised = opened.termFile.promised {
      guard EntryID(promised) < last, last.index < replacedFrom, opened.entries.last < last else { return }
      throw Violation("\(member) had \(last), but discarded its log as if it ended at \(promised)")
    }
    guard last.index >= opened.entries.firstIndex, last.index < replacedFrom else { return }
    // Another's tree has something of a later term before it: then it was never committed, and another entry takes its place.
    guard start.term <= last.term, (try? opened.entries.term(at: last.index)) != last.term else { return }
    throw Violation(
      "\(member) lost entry \(last.index) of term \(last.term), which was durable: the log ends at \(opened.report.last), "
        + "and entries \(opened.entries.firstIndex) to \(opened.entries.lastIndex) were kept after \(start)")
  }
}

/// The groups of a process's log that are not durable yet, and what each will promise.
struct PendingPromises {
  private var groups: [(group: UInt64, state: NeedletailRaft.HardState, last: EntryID, proven: LogPosition)] = []
  private var lastGroup: UInt64 = 0

  /// Call after each turn. `proven` is where the log was durable before it. True if a write has begun.
  mutating func follow(_ node: RaftNode, isLogFull: Bool, proven: LogPosition, _ member: SimulatedMember) -> Bool {
    let hasBegun = node.submittedGroup > lastGroup
    lastGroup = node.submittedGroup
    // A full log has taken entries that it could not submit.
    if hasBegun, !isLogFull { groups.append((lastGroup, node.entries.hardState, node.entries.last, proven)) }
    while let first = groups.first, first.group <= node.log.durable.group {
      groups.removeFirst()
      (member.promise.term, member.promise.vote) = (first.state.term, first.state.vote)
      (member.promise.last, member.promise.replacedFrom, member.proven) = (first.last, .max, first.proven)
    }
    if !groups.isEmpty || node.isWriting || isLogFull {
      member.promise.replacedFrom = min(member.promise.replacedFrom, node.standing.applied + 1)
    }
    return hasBegun
  }
}
