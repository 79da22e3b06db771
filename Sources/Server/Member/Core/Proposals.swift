// Tracks proposals from admission to commit.
//
// A proposal belongs to the term in which it was given to Raft: the leader of another term does not accept it. If an
// entry of a later term commits first, the proposal can never commit, so it is proposed again. If a proposal is lost
// within a term, its outcome stays unknown, and its client gets a timeout.
//
// Proposals that commit do so in the order of their admission, which clients that pipeline writes rely on. So none is
// submitted while an earlier one may have to be proposed again, and none is proposed again after a later one has committed.
import Glibc
import NeedletailMessages
import NeedletailRaft

struct Proposals {
  /// The bytes of entries that are passed to Raft at a time: one message to a follower.
  private static var batchBytes: Int { 1 << 20 }
  private static var turnBytes: Int { 8 << 20 }

  private let incarnation: UInt64
  private let timeout_ns: UInt64
  /// Not given to Raft yet, oldest first: there is no leader, or too much is in flight.
  private var held = ProposalList()
  private var waiting = WaitingProposals()
  /// The term of the last committed entry.
  private var committedTerm: UInt64 = 0
  /// The sequence number of this process's last committed proposal.
  private var committedSequence: UInt64 = 0
  private var scan = ExpiryScan()
  /// After a failed send to the leader, no proposals are forwarded until this time. Retrying at once would spin while
  /// the connection is backed up.
  private(set) var pausedUntil_ns: UInt64 = 0

  init(incarnation: UInt64, timeout_ns: UInt64) { (self.incarnation, self.timeout_ns) = (incarnation, timeout_ns) }

  var isEmpty: Bool { held.isEmpty && waiting.isEmpty }
  var isWaiting: Bool { !waiting.isEmpty }
  var isHolding: Bool { !held.isEmpty }
  var nextDeadline_ns: UInt64? { scan.due_ns }
  /// The ID of the next proposal that is passed to Raft.
  var nextName: ProposalID { ProposalID(origin: incarnation, sequence: waiting.next) }

  /// Whether a proposal from before `term` is neither committed nor known to be lost.
  func isUndecided(before term: UInt64) -> Bool {
    waiting.oldest.map { $0.pointee.term < term } == true && !mutant(.proposalsOvertakeLost)
  }

  /// Whether a command with this tag is held, or waits for its commit. O(proposals).
  func contains(_ tag: CommandTag) -> Bool {
    var isFound = held.contains { $0.tag == tag }
    waiting.forEach { _, proposal in
      isFound = isFound || proposal.tag == tag
      return !isFound
    }
    return isFound
  }

  // MARK: Admission

  mutating func hold(_ list: ProposalList) {
    guard let first = list.first else { return }
    scan.include(first.pointee.since_ns + timeout_ns)
    held.append(list)
  }

  /// Holds an internal command.
  mutating func hold(_ tag: CommandTag, _ body: [UInt8], now_ns: UInt64, _ effects: inout Effects) {
    guard let proposal = body.withUnsafeBytes({ Proposal.make(tag, $0, reply: nil) }) else { return }
    proposal.pointee.since_ns = now_ns
    effects.append(.charge(count: 1, bytes: proposal.pointee.byteCount))
    var list = ProposalList()
    list.append(proposal)
    hold(list)
  }

  /// Proposes a membership change, whose proposal ID must be `nextName`. The client's response is produced when the
  /// entry is applied, as for a put.
  mutating func propose(
    _ change: ConfigChange, for request: MemberRequest, _ node: RaftNode, _ effects: inout Effects
  ) {
    let (index, term) = (node.standing.lastIndex + 1, node.standing.term)
    guard let proposal = change.entry.withBytes({ Proposal.make(index: index, term: term, $0) }) else {
      return effects.reject(request.reply, .outOfMemory)
    }
    do { try node.propose(change) } catch {
      free(proposal)
      return effects.reject(request.reply, StatusError(.unavailable, "etcdserver: \(error)"))
    }
    proposal.pointee.reply = request.reply
    proposal.pointee.since_ns = request.deadline_ns - min(request.deadline_ns, timeout_ns)
    scan.include(proposal.pointee.since_ns + timeout_ns)
    effects.append(.charge(count: 1, bytes: proposal.pointee.byteCount))
    waiting.add(proposal)
  }

  // MARK: Raft

  /// Passes as many proposals to Raft as it accepts. The caller has checked that the leader is reachable. Returns true
  /// if the rest needs another turn: copying a burst of large requests in one would delay heartbeats.
  mutating func submit(to node: RaftNode, now_ns: UInt64, _ effects: inout Effects) -> Bool {
    var bytesLeft = Self.turnBytes
    while !held.isEmpty {
      guard bytesLeft > 0 else { return true }
      var batch = nextBatch(now_ns, &effects)
      guard !batch.isEmpty else { break }
      bytesLeft -= batch.byteCount
      var index = node.standing.lastIndex
      do { try node.propose(Self.entries(of: batch, from: nextName)) } catch {
        for proposal in batch { proposal.setName(ProposalID(origin: 0, sequence: 0)) }
        batch.append(held)
        held = batch
        break
      }
      while let proposal = batch.removeFirst() {
        index += 1
        proposal.pointee.index = node.standing.role == .leader ? index : 0
        proposal.pointee.term = node.standing.term
        waiting.add(proposal)
      }
    }
    return false
  }

  /// Passes the leader's internal commands to Raft, ahead of the held proposals. If Raft does not accept
  /// them now, they are dropped and the result is false.
  mutating func submitAtOnce(
    _ commands: [(tag: CommandTag, body: [UInt8])], to node: RaftNode, now_ns: UInt64,
    _ effects: inout Effects
  ) -> Bool {
    // The next leader may have renewed a lease that this one has found expired.
    guard node.standing.role == .leader else { return false }
    if mutant(.expiryFollowsHeld) { _ = submit(to: node, now_ns: now_ns, &effects) }
    let others = held
    held = ProposalList()
    for (tag, body) in commands { hold(tag, body, now_ns: now_ns, &effects) }
    _ = submit(to: node, now_ns: now_ns, &effects)
    var dropped = held
    held = others
    defer { Proposals.release(&dropped, .timedOut, &effects) }
    return dropped.isEmpty
  }

  /// Assigns consecutive proposal IDs.
  private static func entries(of batch: ProposalList, from first: ProposalID) -> [Entry] {
    var sequence = first.sequence
    func entry(_ proposal: UnsafeMutablePointer<Proposal>) -> Entry {
      proposal.setName(ProposalID(origin: first.origin, sequence: sequence))
      sequence += 1
      return Entry(data: [UInt8](proposal.bytes))
    }
    if batch.count == 1, let only = batch.first { return [entry(only)] }
    var entries: [Entry] = []
    entries.reserveCapacity(batch.count)
    for proposal in batch { entries.append(entry(proposal)) }
    return entries
  }

  /// Takes the next batch from `held`, and drops proposals that have expired. An expired write could overwrite its
  /// client's later writes.
  private mutating func nextBatch(_ now_ns: UInt64, _ effects: inout Effects) -> ProposalList {
    var (batch, dropped) = (ProposalList(), ProposalList())
    while let next = held.first, batch.isEmpty || batch.byteCount + next.pointee.byteCount <= Self.batchBytes {
      _ = held.removeFirst()
      let isExpired = next.pointee.since_ns + timeout_ns <= now_ns && !mutant(.expiredWriteStaysHeld)
      if isExpired { dropped.append(next) } else { batch.append(next) }
    }
    Proposals.release(&dropped, .timedOut, &effects)
    return batch
  }

  /// Converts committed entries to proposals to apply. This process's own entries reuse their admitted proposals.
  mutating func commit(_ entries: [Entry], _ effects: inout Effects) throws(RaftNodeError) -> ProposalList {
    var list = ProposalList()
    var (count, bytes) = (0, 0)
    for entry in entries {
      var proposal: UnsafeMutablePointer<Proposal>?
      if let name = entry.name, name.origin == incarnation {
        proposal = waiting.take(name.sequence)
        committedSequence = name.sequence
      }
      if proposal == nil {
        proposal = entry.withBytes { Proposal.make(index: entry.index, term: entry.term, $0) }
        (count, bytes) = (count + 1, bytes + (proposal?.pointee.byteCount ?? 0))
      }
      guard let proposal else { throw .raft(.storage(.failed("out of memory for an entry"))) }
      (proposal.pointee.index, proposal.pointee.term) = (entry.index, entry.term)
      list.append(proposal)
    }
    if count > 0 { effects.append(.charge(count: count, bytes: bytes)) }
    if isEmpty { scan.cancel() }
    return list
  }

  /// Called when an entry of `term` has been committed. Holds the waiting proposals of earlier terms again, because
  /// they are lost. True if held proposals can now be submitted.
  mutating func retryLost(before term: UInt64, _ effects: inout Effects) -> Bool {
    guard term > committedTerm else { return false }
    committedTerm = term
    var lost = waiting.takeAll(before: term)
    // A membership change is not retried, because it was validated against an earlier configuration.
    var over = lost.remove { [committedSequence] in
      $0.pointee.reply == nil || $0.pointee.isAbandoned || $0.isMemberChange
        || ($0.sequence < committedSequence && !mutant(.overtakenProposalRetried))
    }
    Proposals.release(&over, .leaderFailed, &effects)
    holdAgain(lost)
    return !held.isEmpty
  }

  /// Holds the proposals of an unsent message again.
  mutating func takeBack(_ entries: [Entry], until_ns: UInt64, _ effects: inout Effects) {
    pausedUntil_ns = until_ns
    var back = ProposalList()
    for entry in entries {
      if let name = entry.name, name.origin == incarnation, let proposal = waiting.take(name.sequence) {
        back.append(proposal)
      }
    }
    var abandoned = back.remove { $0.pointee.isAbandoned }
    Proposals.release(&abandoned, .cancelled, &effects)
    holdAgain(back)
  }

  /// Returns `list` to its place in `held`: after the proposals that were submitted before it, and before all others.
  private mutating func holdAgain(_ list: ProposalList) {
    var (again, merged) = (list, ProposalList())
    while let proposal = again.removeFirst() {
      (proposal.pointee.term, proposal.pointee.index) = (0, 0)
      while let older = held.first, 1..<proposal.sequence ~= older.sequence {
        _ = held.removeFirst()
        merged.append(older)
      }
      merged.append(proposal)
    }
    merged.append(held)
    held = merged
  }

  /// The earliest deadline among the proposals of these entries.
  func deadline_ns(of entries: [Entry]) -> UInt64? {
    entries.lazy.compactMap { $0.name.flatMap { waiting[$0.sequence] } }.map { $0.pointee.since_ns + timeout_ns }.min()
  }

  // MARK: Timeouts and cancellation

  func isExpiryDue(now_ns: UInt64) -> Bool { scan.due_ns.map { $0 <= now_ns } ?? false }

  /// Times out expired proposals. One that is in this member's log after `handed` is kept without a client, because it
  /// may still commit.
  mutating func expire(handed: UInt64, _ cause: TimeoutCause, now_ns: UInt64, _ effects: inout Effects) {
    guard scan.begin(now_ns) else { return }
    var lost: [UInt64] = []
    var next = ExpiryScan()
    func isExpired(_ proposal: UnsafeMutablePointer<Proposal>) -> Bool {
      let deadline_ns = proposal.pointee.since_ns + timeout_ns
      guard deadline_ns <= now_ns else {
        next.keep(deadline_ns, now_ns)
        return false
      }
      Proposals.reject(proposal, cause.error(since_ns: proposal.pointee.since_ns), &effects)
      return true
    }
    var kept = held
    var expired = kept.remove { isExpired($0) && !mutant(.expiredWriteStaysHeld) }
    waiting.forEach { number, proposal in
      if isExpired(proposal), proposal.pointee.index <= handed { lost.append(number) }
      return true
    }
    (held, scan) = (kept, next)
    for number in lost { if let proposal = waiting.take(number) { expired.append(proposal) } }
    Proposals.release(&expired, .timedOut, &effects)
  }

  mutating func drop(_ abandoned: AbandonedCalls, _ effects: inout Effects) {
    var dropped = held.remove { abandoned.contains($0.pointee.reply) }
    Proposals.release(&dropped, .cancelled, &effects)
    waiting.forEach { _, proposal in
      if abandoned.contains(proposal.pointee.reply) { proposal.pointee.isAbandoned = true }
      return true
    }
  }

  mutating func rejectHeld(_ error: StatusError, _ effects: inout Effects) { Proposals.release(&held, error, &effects) }

  /// Times out the clients of the entries after `index`, when the log has become full. Those entries will be written
  /// when there is space, so their outcome is unknown.
  func timeOut(after index: UInt64, _ effects: inout Effects) {
    waiting.forEach { _, proposal in
      if proposal.pointee.index > index { Proposals.reject(proposal, .timedOut, &effects) }
      return true
    }
  }

  /// Times out the proposals whose outcome this member will never learn: it is stopping, or a snapshot may contain
  /// them.
  mutating func forgetWaiting(_ effects: inout Effects) {
    var unknown = waiting.takeAll()
    Proposals.release(&unknown, .timedOut, &effects)
  }

  /// Frees all proposals without responding, after a failure.
  mutating func freeAll() {
    held.append(waiting.takeAll())
    held.freeAll()
  }

  /// Clears the reply address, so that a proposal gets only one response.
  private static func reject(_ proposal: UnsafeMutablePointer<Proposal>, _ error: StatusError, _ effects: inout Effects)
  {
    guard let address = proposal.pointee.reply.take() else { return }
    effects.append(.record(.proposalFailed))
    effects.reject(address, error)
  }

  /// The only exit for a proposal besides `commit`. It responds, and releases the bytes and the quota.
  private static func release(_ list: inout ProposalList, _ error: StatusError, _ effects: inout Effects) {
    guard !list.isEmpty else { return }
    effects.append(.release(count: list.count, bytes: list.byteCount, quota: list.claims))
    while let proposal = list.removeFirst() {
      reject(proposal, error, &effects)
      free(proposal)
    }
  }

  func checkInvariants() {
    precondition(held.count == held.reduce(0) { sum, _ in sum + 1 })
    precondition(held.byteCount == held.reduce(0) { $0 + $1.pointee.byteCount })
    precondition(held.claims == held.reduce(into: Claim()) { $0 += $1.pointee.claim })
    var (count, hasClient) = (0, held.contains { $0.pointee.reply != nil })
    waiting.forEach { _, proposal in
      (count, hasClient) = (count + 1, hasClient || proposal.pointee.reply != nil)
      return true
    }
    precondition(count == waiting.count)
    precondition(!hasClient || scan.due_ns != nil, "a proposal has no deadline")
  }
}

extension UnsafeMutablePointer where Pointee == Proposal {
  fileprivate var tag: CommandTag? { (try? Command(bytes))?.tag }

  /// 0 before the first submission. Not for a membership change, which has another encoding.
  fileprivate var sequence: UInt64 { ProposalID(UnsafeRawBufferPointer(rebasing: bytes[Command.headSize...])).sequence }

  fileprivate var isMemberChange: Bool {
    guard let tag else { return true }
    return tag == .configChange || tag == .configChangeV2
  }
}
