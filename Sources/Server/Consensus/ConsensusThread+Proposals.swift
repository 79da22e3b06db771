// What becomes of a proposal: Raft gets it, the apply thread gets what was agreed on, and who waits for too long is told.
import Glibc
import NeedletailMVCC
import NeedletailMember
import NeedletailMessages
import NeedletailRaft
import NeedletailServices

extension ConsensusThread {
  /// Bytes of entries that Raft is given at a time: one message to a follower.
  private static var batchBytes: Int { 1 << 20 }

  func propose(_ new: ProposalList, _ now: UInt64) {
    var next = new.first
    while let proposal = next {
      proposal.pointee.since_ns = now
      next = proposal.pointee.next
    }
    dropExpired(now)
    held.append(new)
    guard !held.isEmpty else { return }
    if isFull { return refuse(&held, .noSpace) }
    while !held.isEmpty, replica.standing.leader != nobody { guard proposeBatch() else { return } }
  }

  var requestTimeout_ns: UInt64 { UInt64(options.requestTimeout_ms) * 1_000_000 }

  /// A write that has timed out before it reached a log is never proposed: it could overwrite its client's later writes.
  private func dropExpired(_ now: UInt64) {
    guard let oldest = held.first?.pointee.since_ns, oldest + requestTimeout_ns <= now else { return }
    var expired = ProposalList()
    while let first = held.first, first.pointee.since_ns + requestTimeout_ns <= now, let taken = held.removeFirst() {
      expired.append(taken)
    }
    refuse(&expired, unknownOutcome(since_ns: oldest, now))
  }

  /// The same for writes whose clients have set a shorter deadline, or have disconnected.
  func dropAbandoned() {
    defer { abandoned = AbandonedCalls() }
    var (kept, dropped) = (ProposalList(), ProposalList())
    while let proposal = held.removeFirst() {
      if abandoned.contains(proposal.pointee.reply) { dropped.append(proposal) } else { kept.append(proposal) }
    }
    held = kept
    refuse(&dropped, .cancelled)
    waiting.forEach { _, proposal in
      if abandoned.contains(proposal.pointee.reply) { proposal.pointee.isAbandoned = true }
      return true
    }
    for call in memberCalls where abandoned.contains(call.reply) { sink.refuse(call.reply, .cancelled) }
    memberCalls.removeAll { abandoned.contains($0.reply) }
    for call in unasked where abandoned.contains(call.reply) { sink.refuse(call.reply, .cancelled) }
    unasked.removeAll { abandoned.contains($0.reply) }
  }

  /// False where Raft takes none now.
  private func proposeBatch() -> Bool {
    refuseFormerLeaders()
    if held.isEmpty { return true }
    var batch = ProposalList()
    var entries: [Entry] = []
    entries.reserveCapacity(min(held.count, 4096))
    while let proposal = held.first, batch.isEmpty || batch.byteCount + proposal.pointee.byteCount <= Self.batchBytes,
      // Another one's is looked at by itself.
      batch.isEmpty || proposal.pointee.term == 0
    {
      guard let taken = held.removeFirst() else { break }
      taken.setName(ProposalName(origin: life, sequence: waiting.next + UInt64(batch.count)))
      entries.append(Entry(data: [UInt8](taken.bytes)))
      batch.append(taken)
    }
    let first = replica.standing.lastIndex + 1
    do throws(RaftError) { try replica.propose(entries) } catch {
      batch.append(held)
      held = batch
      return false
    }
    let isOwn = replica.standing.role == .leader
    var index = first
    while let proposal = batch.removeFirst() {
      proposal.pointee.index = isOwn ? index : 0
      proposal.pointee.term = replica.standing.term
      index += 1
      waiting.add(proposal)
    }
    return true
  }

  /// What was to be proposed in the name of a leader that this member no longer is.
  func refuseFormerLeaders() {
    let term = replica.standing.role == .leader ? replica.standing.term : 0
    var former = ProposalList()
    while let bound = held.first?.pointee.term, bound != 0, bound != term, let taken = held.removeFirst() {
      former.append(taken)
    }
    if !former.isEmpty { refuse(&former, .timedOut) }
  }

  /// Has the apply thread apply what was agreed on. Of this process's proposals it gets the very ones that were made.
  func hand(_ entries: [Entry]) throws(RaftNodeError) {
    var list = ProposalList()
    for entry in entries {
      var proposal: UnsafeMutablePointer<Proposal>?
      if let name = entry.name, name.origin == life { proposal = waiting.take(name.sequence) }
      if proposal == nil {
        proposal = entry.withBytes { Proposal.make(index: entry.index, term: entry.term, $0) }
        status.proposalsPending.wrappingAdd(1, ordering: .relaxed)
        status.proposalBytesPending.wrappingAdd(proposal?.pointee.byteCount ?? 0, ordering: .relaxed)
      }
      guard let proposal else { throw .raft(.storage(.failed("out of memory for an entry"))) }
      proposal.pointee.index = entry.index
      proposal.pointee.term = entry.term
      list.append(proposal)
    }
    status.logBytes.wrappingAdd(UInt64(list.byteCount), ordering: .relaxed)
    status.committed.store(list.lastIndex, ordering: .releasing)
    // Not where others wait for this thread's heartbeats: the tree's disk may hang.
    if hasOthers { apply.hand(list) } else { apply.applyHere(list) }
    guard let term = entries.last?.term, term > handedTerm else { return }
    handedTerm = term
    proposeAgain(before: term)
  }

  /// Answers everybody in the list with an error and frees it.
  func refuse(_ list: inout ProposalList, _ error: StatusError) {
    status.proposalsPending.wrappingSubtract(list.count, ordering: .relaxed)
    status.proposalBytesPending.wrappingSubtract(list.byteCount, ordering: .relaxed)
    quota.release(list.claims)
    while let proposal = list.removeFirst() {
      if let address = proposal.pointee.reply {
        status.proposalsFailed.wrappingAdd(1, ordering: .relaxed)
        sink.refuse(address, error)
      }
      free(proposal)
    }
  }

  /// Tells those who have waited for too long. What was given to another member may never come back, nor what another leader's
  /// entry took the place of; what is in the own log and waits for its turn will.
  func expire(_ now: UInt64) {
    let limit_ns = requestTimeout_ns
    status.reads.expire(since_ns: now - min(now, limit_ns))
    var lost: [UInt64] = []
    let handed = replica.lastHanded
    waiting.forEach { number, proposal in
      guard proposal.pointee.since_ns + limit_ns <= now else { return false }
      timeout.answer(proposal, unknownOutcome(since_ns: proposal.pointee.since_ns, now))
      if proposal.pointee.index <= handed { lost.append(number) }
      return true
    }
    var gone = ProposalList()
    for number in lost { if let proposal = waiting.take(number) { gone.append(proposal) } }
    if !gone.isEmpty { refuse(&gone, .timedOut) }
  }
}
