// Proposals of this process that Raft was given, until they come back to be applied: mostly in the order in which they were made.

struct WaitingProposals {
  /// By their numbers, from `first` on; nil for those that are gone. What lies before `start` is forgotten.
  private var slots: [UnsafeMutablePointer<Proposal>?] = []
  private var start = 0
  /// The number of the one at `start`.
  private var first: UInt64 = 1
  private(set) var count = 0

  var isEmpty: Bool { count == 0 }

  /// The number that the next one gets.
  var next: UInt64 { first + UInt64(slots.count - start) }

  mutating func add(_ proposal: UnsafeMutablePointer<Proposal>) {
    slots.append(proposal)
    count += 1
  }

  subscript(number: UInt64) -> UnsafeMutablePointer<Proposal>? {
    number >= first && number < next ? slots[start + Int(number - first)] : nil
  }

  /// Takes one out; nil where it is there no more.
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

  /// In their order, until `body` has had enough.
  func forEach(_ body: (UInt64, UnsafeMutablePointer<Proposal>) -> Bool) {
    for place in start..<slots.count {
      guard let proposal = slots[place] else { continue }
      guard body(first + UInt64(place - start), proposal) else { return }
    }
  }

  /// Takes those that are lost once an entry of this term is committed. They stand in front.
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

  /// Takes all that are left.
  mutating func takeAll() -> ProposalList {
    var list = ProposalList()
    for place in start..<slots.count { if let proposal = slots[place] { list.append(proposal) } }
    self = WaitingProposals(first: next)
    return list
  }

  init() {}

  private init(first: UInt64) { self.first = first }
}
