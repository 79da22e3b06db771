// What members do: messages, the log, the tree.

import NeedletailMVCC
import NeedletailMember
import NeedletailMessages
import NeedletailRaft
import NeedletailSimulator
import NeedletailWAL

extension SimulatedCluster {
  // MARK: Messages

  func send(_ message: Message) throws {
    try invariants.check(sent: message)
    guard message.to != message.from else { return }
    // A stream gives its receiver nothing twice; a proposal given twice would be two.
    let isIdempotent = message.type != .propose
    let delays = network.send(
      from: Int(message.from), to: Int(message.to), now_ns: now_ns, mayRepeat: isIdempotent)
    for delay in delays { queue.add(.deliver(message), after: delay) }
    if delays.isEmpty, message.type == .snapshot {
      member(message.from).process?.replica.reportSnapshot(message.to, isSent: false)
    }
  }

  func deliver(_ message: Message) throws {
    let member = member(message.to)
    hash.add(UInt64(message.type.rawValue) << 56 | message.from << 48 | message.to << 40 | message.index)
    hash.add(message.term)
    if member.pausedUntil_ns != nil { return member.missedMessages.append(message) }
    guard message.type != .snapshot else { return offer(message, to: member) }
    try guarded(member) { process in
      do { try process.replica.step(message) } catch RaftError.proposalDropped {
      } catch RaftError.readDropped {
      } catch RaftError.unknownPeer {}
      try work(member, process)
    }
  }

  // MARK: Work

  /// All that the replica asks for.
  func work(_ member: SimulatedMember, _ process: SimulatedMember.Process) throws {
    guard member.process === process else { return }
    let before = process.replica.submittedIndex
    let (group, proven) = (process.replica.submittedGroup, process.replica.log.durableEnd)
    try process.replica.work()
    if process.raft.role == .leader, process.ledTerm != process.raft.term {
      process.ledTerm = process.raft.term
      note("\(member.id) leads term \(process.raft.term)")
      try invariants.check(leader: member.id, term: process.raft.term)
    }
    if process.replica.submittedGroup > group { try begun(after: before, proven, member, process) }
    guard member.process === process else { return }
    let output = process.replica.output
    process.replica.output = RaftNodeOutput()
    for message in output.messages { try send(message) }
    for entries in output.committed {
      if process.unapplied.isEmpty { applySoon(member) }
      process.unapplied.append(entries)
    }
    try endInstall(process)
    faults[.entryFromDisk] += process.replica.entriesRead - process.entriesRead
    process.entriesRead = process.replica.entriesRead
    noteRefetched(member, process)
    confirm(output.reads, process)
    try answerReads(member, process)
  }

  /// A write of the log is on its way; the lights may go out in it.
  private func begun(
    after index: UInt64, _ proven: LogPosition, _ member: SimulatedMember, _ process: SimulatedMember.Process
  ) throws {
    let entries = process.replica.entries
    process.submissions.append((process.replica.submittedGroup, entries.hardState, entries.last, proven))
    if process.replica.log.groupsInFlight > 1 { faults[.overlappingWrite] += 1 }
    let first = max(min(index + 1, entries.lastIndex), entries.firstIndex)
    let new = first <= entries.lastIndex ? try entries.entries(first..<entries.lastIndex + 1, encodedSizeMax: .max) : []
    // Of several sectors, so that it can tear.
    if member.losesPowerInWrite, new.contains(where: { $0.data.count > 600 }) {
      return stop(member, powerCut: true, restarts: true)
    }
    queue.add(.stored(member.id, life: member.life), after: random.between(member.disk_ns))
  }

  func stored(_ member: SimulatedMember, _ life: Int) throws {
    guard member.life == life else { return }
    if member.pausedUntil_ns != nil {
      member.missedCompletions += 1
      return
    }
    try guarded(member) { process in
      try member.promiseDurable(process)
      try work(member, process)
    }
  }

  /// Reads may be answered once the index that belongs to them is applied.
  func confirm(_ reads: [ReadState], _ process: SimulatedMember.Process) {
    for read in reads where process.waiting.contains(read.context.number) {
      if options.readMode == .leaseBased, process.raft.holdsLease { faults[.leasedRead] += 1 }
      process.confirmedReads.append((read.index, read.context.number))
    }
  }

  // MARK: Applying

  private func applySoon(_ member: SimulatedMember) {
    // Now and then it is far behind.
    let delay = random.chance(perMille: 50) ? random.between(0...100_000_000) : random.between(0...2_000_000)
    queue.add(.apply(member.id, life: member.life), after: delay)
  }

  func applyNext(_ member: SimulatedMember, _ life: Int) throws {
    guard member.life == life else { return }
    if member.pausedUntil_ns != nil { return queue.add(.apply(member.id, life: life), after: 5_000_000) }
    try guarded(member) { process in
      guard let entries = process.unapplied.first else { return }
      process.unapplied.removeFirst()
      // A commit ends with each change of the membership, so that all can be compared.
      for run in entries.split(after: \.isConfigChange) {
        guard run.first?.index == process.tree.applied.index + 1 else {
          throw Violation("\(member.id) applies \(run.first?.index ?? 0) after \(process.tree.applied.index)")
        }
        let done = try process.tree.apply(Array(run))
        try judge(done, member, process)
        try process.replica.applied(to: process.tree.applied.index, changes: done.changes)
      }
      guard ConfigState(process.raft.config) == process.tree.members else {
        throw Violation(
          "\(member.id) uses the configuration \(process.raft.config), and has applied \(process.tree.members)")
      }
      try answerReads(member, process)
      if process.tree.applied.index > process.replica.entries.firstIndex + 60 { try checkpoint(process) }
      if !process.unapplied.isEmpty { applySoon(member) }
      try work(member, process)
    }
  }

  /// What applying entries came to is compared with what it came to elsewhere, and with the model.
  func judge(_ run: TreeStack.Run, _ member: SimulatedMember, _ process: SimulatedMember.Process) throws {
    for entry in run.entries where try invariants.check(committed: entry, at: member.id) {
      try invariants.check(holders: { [self] in mayHold($0, entry) }, of: entry)
    }
    if let (_, change) = run.changes.last, change != nil, let entry = run.entries.last {
      try joined(run.members, from: entry, at: member)
    }
    for outcome in run.outcomes {
      var digest = TraceHash()
      switch outcome.answer {
      case .success(let body): digest.add(body)
      case .failure(let error): digest.add(error.message)
      }
      try invariants.check(outcome: digest.value, of: outcome.index, at: member.id)
      try invariants.check(command: outcome.number, at: outcome.index)
      let command = commands[outcome.number]
      try history.applied(command.id, outcome.answer, now_ns)
      try oracle.apply(command, at: outcome.index, answer: outcome.answer)
      hash.add(digest.value)
      note(command, (try? outcome.answer.get()) != nil, member, process)
    }
    process.settle(run.outcomes.map { commands[$0.number].id })
    try checkQuota(member, process)
    if process.tree.changes != nil || process.tree.hasLostChanges { try give(process.tree.changes, of: member) }
    for outcome in run.outcomes {
      let id = commands[outcome.number].id
      if process.waiting.remove(id) != nil { try answer(id, outcome.answer) }
    }
    if random.chance(perMille: 200) { try process.tree.removeCompacted(rowsMax: 1 + random.below(20)) }
  }

  /// What deletions and the other members' clients add to a full store is little.
  private func checkQuota(_ member: SimulatedMember, _ process: SimulatedMember.Process) throws {
    guard let quota = process.tree.quota.bytes, process.tree.bytesInUse > quota + SimulatedCluster.quotaSlack else {
      return
    }
    // Others take writes for as long as they have room, and may have removed what was compacted sooner.
    try process.tree.removeCompacted(rowsMax: 1 << 20)
    let used = process.tree.bytesInUse
    guard used > quota + SimulatedCluster.quotaSlack else { return }
    throw Violation("\(member.id) has \(used) bytes in use, with a quota of \(quota)")
  }

  /// Whether the member has the entry on disk; of one that is down or has lost its log, it may.
  private func mayHold(_ id: NodeID, _ entry: Entry) -> Bool {
    guard let entries = member(id).process?.replica.entries, !member(id).hasGivenUpLog else { return true }
    return entry.index < entries.firstIndex || (try? entries.term(at: entry.index)) == entry.term
  }

  func answerReads(_ member: SimulatedMember, _ process: SimulatedMember.Process) throws {
    let due = process.confirmedReads.filter { $0.index <= process.tree.applied.index }
    process.confirmedReads.removeAll { $0.index <= process.tree.applied.index }
    for (_, id) in due where process.waiting.remove(id) != nil {
      let client = clients[Int(id & 0xFF)]
      guard client.id == id else { continue }
      switch client.request {
      case .command: break
      case .range(let key, let end, let revision):
        try answer(id, try process.tree.range(key, end: end, revision: revision))
      case .leaseKeys(let lease): try answer(id, .success(try process.tree.leaseKeys(lease)))
      case .keepAlive(let lease):
        guard let ttl = renew(lease, member, process) else {
          refuse(id)
          continue
        }
        var renewed = LeaseResponse()
        renewed.ttl = ttl
        try answer(id, .success(renewed.encoded()))
      }
    }
  }

  // MARK: Checkpoints

  /// The tree becomes durable, and most of the log before it is forgotten.
  private func checkpoint(_ process: SimulatedMember.Process) throws {
    try process.tree.checkpoint()
    let applied = process.tree.applied.index
    process.replica.forget(through: applied - min(20, applied))
    try process.replica.log.recycle(through: applied - min(20, applied))
  }
}

extension [Entry] {
  /// Parts that end where the condition holds, and the rest.
  fileprivate func split(after isLast: (Entry) -> Bool) -> [ArraySlice<Entry>] {
    var parts: [ArraySlice<Entry>] = []
    var start = startIndex
    for place in indices where isLast(self[place]) {
      parts.append(self[start...place])
      start = place + 1
    }
    return start < endIndex ? parts + [self[start...]] : parts
  }
}
