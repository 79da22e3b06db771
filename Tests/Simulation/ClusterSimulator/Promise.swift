// The state that a member's WAL and database have reported as durable. It must survive every crash.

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
    // If its newest meta page is corrupt, a database may fall back to the previous checkpoint, provided that the WAL
    // still has the later entries.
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
    // If an installed database has an earlier entry of a later term, `last` was never committed and may be replaced.
    guard start.term <= last.term, (try? opened.entries.term(at: last.index)) != last.term else { return }
    throw Violation(
      "\(member) lost entry \(last.index) of term \(last.term), which was durable: the log ends at \(opened.report.last), "
        + "and entries \(opened.entries.firstIndex) to \(opened.entries.lastIndex) were kept after \(start)")
  }
}

/// The WAL groups of a process that are not durable yet, and the state that each will make durable.
struct PendingPromises {
  private var groups: [(group: UInt64, state: NeedletailRaft.HardState, last: EntryID, proven: LogPosition)] = []
  private var lastGroup: UInt64 = 0
  /// The last group whose state is unknown, and the last known one that is durable.
  private var (unknownGroup, durableGroup) = (UInt64(0), UInt64(0))

  /// The WAL may have a later state than the member's promise.
  var isIncomplete: Bool { unknownGroup > durableGroup }

  /// Call after each turn. `proven` is the WAL's durable end before the turn. Returns true if a write was submitted.
  mutating func follow(_ node: RaftNode, isLogFull: Bool, proven: LogPosition, _ member: SimulatedMember) -> Bool {
    let hasBegun = node.submittedGroup > lastGroup
    lastGroup = node.submittedGroup
    // On a full disk, the WAL has accepted entries that it could not submit.
    if hasBegun, !isLogFull { groups.append((lastGroup, node.entries.hardState, node.entries.last, proven)) }
    if hasBegun, isLogFull { unknownGroup = lastGroup }
    while let first = groups.first, first.group <= node.log.durable.group {
      durableGroup = groups.removeFirst().group
      (member.promise.term, member.promise.vote) = (first.state.term, first.state.vote)
      (member.promise.last, member.promise.replacedFrom, member.proven) = (first.last, .max, first.proven)
    }
    if !groups.isEmpty || node.isWriting || isLogFull {
      member.promise.replacedFrom = min(member.promise.replacedFrom, node.standing.applied + 1)
    }
    return hasBegun
  }
}
