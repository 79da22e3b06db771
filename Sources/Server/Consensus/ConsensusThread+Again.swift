// Proposals over a change of the leader: their clients wait a little longer, and need not ask whether they were done.
//
// A proposal belongs to the term in which it was made: who leads another one does not take it. So when an entry of a later term is
// committed and the proposal was not before, it never will be, and is made anew. What was lost on its way within one term stays
// unknown, and its client is told so in time.
import NeedletailMember
import NeedletailMessages
import NeedletailRaft

extension ConsensusThread {
  /// `term`: of an entry that was committed.
  func proposeAgain(before term: UInt64) {
    var lost = waiting.takeAll(before: term)
    guard !lost.isEmpty else { return }
    var (again, over) = (ProposalList(), ProposalList())
    while let proposal = lost.removeFirst() {
      // Nobody waits for it any more, or it was judged by what was true then.
      if proposal.pointee.reply == nil || proposal.pointee.isAbandoned || proposal.isMemberChange {
        over.append(proposal)
      } else {
        again.append(proposal)
      }
    }
    refuse(&over, .leaderFailed)
    hold(again)
  }

  /// They were not sent.
  func takeBack(_ entries: [Entry]) {
    var back = ProposalList()
    for entry in entries {
      guard let name = entry.name, name.origin == life, let proposal = waiting.take(name.sequence) else { continue }
      back.append(proposal)
    }
    hold(back)
  }

  /// Puts them before what came later.
  private func hold(_ list: ProposalList) {
    guard !list.isEmpty else { return }
    var next = list.first
    while let proposal = next {
      (proposal.pointee.term, proposal.pointee.index) = (0, 0)
      next = proposal.pointee.next
    }
    var list = list
    list.append(held)
    held = list
  }

  /// A leader that hands over, or has too much under way, takes no proposals: those of others wait here, as its own do.
  func postpone(_ message: Message, since_ns: UInt64) {
    if replica.leads(message.logTerm) { postponed.append(message, since_ns: since_ns) }
  }

  func takePostponed(_ now: UInt64) {
    guard !postponed.isEmpty else { return }
    for (message, since_ns) in postponed.takeAll() where since_ns + requestTimeout_ns > now {
      do { try replica.step(message) } catch { postpone(message, since_ns: since_ns) }
    }
  }
}

/// Other members' proposals that the leader cannot take now. Beyond the limit they are dropped, and their clients time out.
struct PostponedProposals {
  private static let bytesMax = 64 << 20

  private var messages: [(message: Message, since_ns: UInt64)] = []
  private var byteCount = 0

  var isEmpty: Bool { messages.isEmpty }

  mutating func append(_ message: Message, since_ns: UInt64) {
    let total = message.entries.reduce(byteCount) { $0 + $1.data.count }
    guard total <= Self.bytesMax else { return }
    messages.append((message, since_ns))
    byteCount = total
  }

  mutating func takeAll() -> [(message: Message, since_ns: UInt64)] {
    defer { self = PostponedProposals() }
    return messages
  }
}

extension UnsafeMutablePointer where Pointee == Proposal {
  fileprivate var isMemberChange: Bool {
    guard let command = try? Command(bytes) else { return true }
    return command.tag == .configChange || command.tag == .configChangeV2
  }
}
