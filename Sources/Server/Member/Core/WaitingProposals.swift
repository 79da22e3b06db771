// This process's proposals that were passed to Raft and are not committed yet. They usually commit in order.

struct WaitingProposals {
  /// Indexed by sequence number, with nil for removed proposals. The slots before `start` are unused.
  private var slots: [UnsafeMutablePointer<Proposal>?] = []
  private var start = 0
  /// The sequence number of the slot at `start`.
  private var first: UInt64 = 1
  private(set) var count = 0

  var isEmpty: Bool { count == 0 }

  var oldest: UnsafeMutablePointer<Proposal>? { start < slots.count ? slots[start] : nil }

  /// The sequence number of the next proposal.
  var next: UInt64 { first + UInt64(slots.count - start) }

  mutating func add(_ proposal: UnsafeMutablePointer<Proposal>) {
    slots.append(proposal)
    count += 1
  }

  subscript(number: UInt64) -> UnsafeMutablePointer<Proposal>? {
    number >= first && number < next ? slots[start + Int(number - first)] : nil
  }

  /// Removes and returns a proposal. Nil if it was already removed.
  mutating func take(_ number: UInt64) -> UnsafeMutablePointer<Proposal>? {
    guard let proposal = self[number] else { return nil }
    slots[start + Int(number - first)] = nil
    count -= 1
    while start < slots.count, slots[start] == nil {
      start += 1
      first += 1
    }
    if start > 256, start > slots.count / 2 {
      slots.removeFirst(start)
      start = 0
    }
    return proposal
  }

  /// Calls `body` with each proposal in order, until it returns false.
  func forEach(_ body: (UInt64, UnsafeMutablePointer<Proposal>) -> Bool) {
    for place in start..<slots.count {
      guard let proposal = slots[place] else { continue }
      guard body(first + UInt64(place - start), proposal) else { return }
    }
  }

  /// Removes the proposals that are lost once an entry of `term` is committed. They form a prefix of the queue.
  mutating func takeAll(before term: UInt64) -> ProposalList {
    var list = ProposalList()
    var numbers: [UInt64] = []
    forEach { number, proposal in
      let isLost = RaftNode.isLost(proposedIn: proposal.pointee.term, committed: term)
      if isLost { numbers.append(number) }
      return isLost
    }
    for number in numbers { if let proposal = take(number) { list.append(proposal) } }
    return list
  }

  /// Removes and returns all proposals.
  mutating func takeAll() -> ProposalList {
    var list = ProposalList()
    for place in start..<slots.count { if let proposal = slots[place] { list.append(proposal) } }
    self = WaitingProposals(first: next)
    return list
  }

  init() {}

  private init(first: UInt64) { self.first = first }
}
