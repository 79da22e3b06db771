// A proposal travels from a reactor through the log to the apply thread as one malloc'd record. It is passed by pointer
// and never copied.
import Glibc
import NeedletailMVCC
import NeedletailMessages

/// `byteCount` bytes of the command follow in the same allocation. The holder of its list owns it.
package struct Proposal {
  /// Must be the first field: the proposal queue links records through their first word.
  package var next: UnsafeMutablePointer<Proposal>?
  /// Nil if no client waits for the response, as for an entry replayed from the log.
  package var reply: ReplyAddress?
  package var index: UInt64
  package var term: UInt64
  package var byteCount: Int
  package var claim = Claim()
  /// When it was admitted. Its deadline is the request timeout later.
  package var since_ns: UInt64 = 0
  /// Its client has stopped waiting, so it must not be proposed again after a leader change.
  package var isAbandoned = false

  /// A new command. Its proposal ID is assigned later, with `setName`.
  package static func make(
    _ tag: CommandTag, _ request: UnsafeRawBufferPointer, reply: ReplyAddress?
  ) -> UnsafeMutablePointer<Proposal>? {
    guard let proposal = allocate(Command.headerSizeWithID + request.count, reply: reply) else { return nil }
    let bytes = proposal.payload
    bytes.storeBytes(of: CommandRules.newest.rawValue | Command.proposalIDBit, as: UInt8.self)
    bytes.storeBytes(of: tag.rawValue, toByteOffset: 1, as: UInt8.self)
    proposal.setName(ProposalID(origin: 0, sequence: 0))
    if let source = request.baseAddress { memcpy(bytes + Command.headerSizeWithID, source, request.count) }
    return proposal
  }

  /// A proposal for an entry that already has an index and a term, such as a replayed one or one that another member
  /// proposed. It has no reply address.
  package static func make(
    index: UInt64, term: UInt64, _ payload: UnsafeRawBufferPointer
  ) -> UnsafeMutablePointer<Proposal>? {
    guard let proposal = allocate(payload.count, reply: nil) else { return nil }
    proposal.pointee.index = index
    proposal.pointee.term = term
    if let source = payload.baseAddress { memcpy(proposal.payload, source, payload.count) }
    return proposal
  }

  private static func allocate(_ byteCount: Int, reply: ReplyAddress?) -> UnsafeMutablePointer<Proposal>? {
    guard let memory = malloc(MemoryLayout<Proposal>.stride + byteCount) else { return nil }
    let proposal = memory.bindMemory(to: Proposal.self, capacity: 1)
    proposal.initialize(to: Proposal(next: nil, reply: reply, index: 0, term: 0, byteCount: byteCount))
    return proposal
  }
}

extension UnsafeMutablePointer where Pointee == Proposal {
  package var payload: UnsafeMutableRawPointer { UnsafeMutableRawPointer(self) + MemoryLayout<Proposal>.stride }

  package var bytes: UnsafeRawBufferPointer { UnsafeRawBufferPointer(start: payload, count: pointee.byteCount) }

  /// Sets the proposal ID of a new command, which has space reserved for it.
  package func setName(_ name: ProposalID) { name.store(to: payload + Command.headSize) }
}

/// A linked list with a tail pointer. It is not synchronized: one thread holds it at a time.
package struct ProposalList: Sequence {
  package struct Iterator: IteratorProtocol {
    fileprivate var following: UnsafeMutablePointer<Proposal>?

    package mutating func next() -> UnsafeMutablePointer<Proposal>? {
      defer { following = following?.pointee.next }
      return following
    }
  }

  package private(set) var first: UnsafeMutablePointer<Proposal>?
  private var last: UnsafeMutablePointer<Proposal>?
  package private(set) var count = 0
  package private(set) var byteCount = 0
  /// The sum of the proposals' claims.
  package private(set) var claims = Claim()

  package init() {}

  package func makeIterator() -> Iterator { Iterator(following: first) }

  package var isEmpty: Bool { first == nil }

  /// The index of the last entry, or 0 if the list is empty.
  package var lastIndex: UInt64 { last?.pointee.index ?? 0 }
  var lastTerm: UInt64 { last?.pointee.term ?? 0 }

  package mutating func append(_ proposal: UnsafeMutablePointer<Proposal>) {
    proposal.pointee.next = nil
    if let last { last.pointee.next = proposal } else { first = proposal }
    last = proposal
    count += 1
    byteCount += proposal.pointee.byteCount
    claims += proposal.pointee.claim
  }

  package mutating func append(_ list: ProposalList) {
    guard let head = list.first else { return }
    if let last { last.pointee.next = head } else { first = head }
    last = list.last
    count += list.count
    byteCount += list.byteCount
    claims += list.claims
  }

  package mutating func removeFirst() -> UnsafeMutablePointer<Proposal>? {
    guard let head = first else { return nil }
    first = head.pointee.next
    if first == nil { last = nil }
    head.pointee.next = nil
    count -= 1
    byteCount -= head.pointee.byteCount
    claims -= head.pointee.claim
    return head
  }

  /// Removes and returns all proposals after the first `count`.
  package mutating func removeAll(after count: Int) -> ProposalList {
    var kept = ProposalList()
    while kept.count < count, let proposal = removeFirst() { kept.append(proposal) }
    defer { self = kept }
    return self
  }

  /// Removes and returns the matching proposals, in their order.
  mutating func remove(where isRemoved: (UnsafeMutablePointer<Proposal>) -> Bool) -> ProposalList {
    var (kept, removed) = (ProposalList(), ProposalList())
    while let proposal = removeFirst() {
      if isRemoved(proposal) { removed.append(proposal) } else { kept.append(proposal) }
    }
    self = kept
    return removed
  }

  package mutating func freeAll() {
    while let proposal = removeFirst() { free(proposal) }
  }
}
