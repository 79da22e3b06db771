// A proposal on its way from a reactor through the log to the apply thread: one malloc'd record, passed on by pointer,
// never copied.
import Glibc
import NeedletailMVCC
import NeedletailMessages

/// `byteCount` bytes of the command follow in the same allocation. Owned by whoever holds the list it is in.
package struct Proposal {
  /// First, where the queue of proposals has its link.
  package var next: UnsafeMutablePointer<Proposal>?
  /// Nil for an entry replayed from the log: nobody waits for its answer.
  package var reply: ReplyAddress?
  package var index: UInt64
  package var term: UInt64
  package var byteCount: Int
  /// What it has claimed of the quota.
  package var claim = 0
  /// When it was admitted. Its deadline is the request timeout later.
  package var since_ns: UInt64 = 0
  /// Its client has stopped waiting, so it must not be proposed again after a leader change.
  package var isAbandoned = false

  /// A new command. It is named when it gets its place among others.
  package static func make(
    _ tag: CommandTag, _ request: UnsafeRawBufferPointer, reply: ReplyAddress?
  ) -> UnsafeMutablePointer<Proposal>? {
    guard let proposal = allocate(Command.namedSize + request.count, reply: reply) else { return nil }
    let bytes = proposal.payload
    bytes.storeBytes(of: CommandRules.newest.rawValue | Command.namedBit, as: UInt8.self)
    bytes.storeBytes(of: tag.rawValue, toByteOffset: 1, as: UInt8.self)
    proposal.setName(ProposalName(origin: 0, sequence: 0))
    if let source = request.baseAddress { memcpy(bytes + Command.namedSize, source, request.count) }
    return proposal
  }

  /// A proposal that holds a recovered entry.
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

  /// Of a new command, which has room for it.
  package func setName(_ name: ProposalName) { name.store(to: payload + Command.headSize) }
}

/// A list with its end at hand. A plain value: one thread holds it at a time.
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
  /// What all of them have claimed of the quota.
  package private(set) var claims = 0

  package init() {}

  package func makeIterator() -> Iterator { Iterator(following: first) }

  package var isEmpty: Bool { first == nil }

  /// Index of the last entry; 0 where there is none.
  package var lastIndex: UInt64 { last?.pointee.index ?? 0 }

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

  /// Takes away, and gives, what lies behind the first `count`.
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
