// Raft on top of the WAL. The node writes the log itself, and outputs the messages to send and the entries to apply.
//
// Only `MemberCore` mutates it. Any call may add to `output`, which the core takes after `work`.
import NeedletailRaft
import NeedletailWAL

package final class RaftNode {
  private struct Unwritten {
    let write: LogWrite
    let responseCount: Int
  }

  private struct Storing {
    let group: UInt64
    let receipt: WriteReceipt
    let responseCount: Int
  }

  // One thread owns these fields and no call re-enters, so run-time exclusivity checks are disabled. They accounted for
  // a fifth of this class's cost per write.
  @exclusivity(unchecked) package private(set) var raft: Raft
  /// Raft's role, term, leader and indexes, as of the last call into Raft that can change them.
  @exclusivity(unchecked) package private(set) var standing: Standing
  package let entries: EntryLog
  package let log: WAL
  private let retained: RetainedLog
  @exclusivity(unchecked) var output = RaftNodeOutput()

  /// Raft's pending writes, oldest first. The first `taken` entries of the first write are already appended to the WAL.
  @exclusivity(unchecked) private var unwritten: [Unwritten] = []
  @exclusivity(unchecked) private var taken = 0
  /// Writes whose responses are released when their WAL group is durable.
  @exclusivity(unchecked) private var storing: [Storing] = []
  /// The responses of `storing`, followed by those of `unwritten`.
  @exclusivity(unchecked) private var responses: [Message] = []
  /// The last WAL group with a record that responses depend on.
  @exclusivity(unchecked) private var group: UInt64 = 0
  @exclusivity(unchecked) private var hasToSubmit = false
  /// The last entry whose write is known to be submitted.
  @exclusivity(unchecked) package private(set) var submittedIndex: UInt64
  /// The number of the last submitted WAL group, which is also the count of submitted groups.
  @exclusivity(unchecked) package private(set) var submittedGroup: UInt64 = 0
  @exclusivity(unchecked) private var stored: NeedletailRaft.HardState
  /// The term in which the last proposal was made.
  @exclusivity(unchecked) private var proposedTerm: UInt64 = 0
  /// Handed out for applying, and not yet reported as applied.
  @exclusivity(unchecked) private var applying: [ApplyReceipt] = []
  /// The last entry that was reported as applied.
  @exclusivity(unchecked) private var reported: UInt64
  private let logs = RaftLogs()
  private var options: RaftOptions
  @exclusivity(unchecked) package private(set) var termFile: TermFile
  /// Whether the cluster has other members, or has had any since this process started.
  @exclusivity(unchecked) private var hasOthers: Bool
  /// See `Raft.isUnfit`.
  @exclusivity(unchecked) var isUnfit = false { didSet { updateFitness() } }
  /// The member neither campaigns nor votes. Its election timer keeps running, so it can campaign at once afterwards.
  @exclusivity(unchecked) var abstains = false { didSet { updateFitness() } }
  /// The value that the term file must have. The next `work` writes it.
  @exclusivity(unchecked) var withholding_ns: UInt64
  /// The database is being replaced. Raft is paused, except that it responds to the leader's heartbeats.
  @exclusivity(unchecked) package private(set) var isInstalling: Bool
  /// See `LogOpener.Opened.rescuedCommit`. Nil once a database is installed.
  @exclusivity(unchecked) private var rescuedCommit: UInt64?
  @exclusivity(unchecked) private var barrier = CommitBarrier()

  /// Overrides the storage and the write mode in `options`.
  init(_ options: RaftOptions, _ opened: LogOpener.Opened) throws(RaftError) {
    (log, entries, termFile) = (opened.log, opened.entries, opened.termFile)
    withholding_ns = opened.termFile.withholding_ns
    (rescuedCommit, isInstalling) = (opened.rescuedCommit, opened.rescuedCommit != nil)
    var options = options
    retained = RetainedLog(entries, log)
    options.storage = retained
    options.asyncStorageWrites = true
    options.applied = opened.handed
    reported = opened.handed
    options.listener = { [logs] level, text in
      logs.records.append(LogRecord(level == .info || level == .debug ? .debug : .warning, text))
    }
    hasOthers = entries.members.everybody != [options.id]
    // A member that was forced to continue alone owes its lost entries to no other member.
    options.promised = entries.members.isAlone(options.id) ? nil : termFile.promised.map(EntryID.init)
    self.options = options
    stored = entries.hardState
    submittedIndex = log.last.index
    raft = try Raft(options)
    standing = raft.standing()
    // Opening the WAL appended a snapshot marker. Responses must wait for it, as in `endInstall`.
    if hasOthers, log.hasOpenGroup { (group, hasToSubmit) = (log.durable.group + 1, true) }
    // An offer only names an entry: the follower fetches a snapshot that is at least as new.
    entries.makeSnapshot = { [unowned self] () throws(StorageError) in
      NeedletailRaft.Snapshot(index: reported, term: try entries.term(at: reported), members: entries.members)
    }
  }

  /// Nil if there is no output.
  func takeOutput() -> RaftNodeOutput? {
    if !logs.records.isEmpty { swap(&output.logs, &logs.records) }
    guard !output.isEmpty else { return nil }
    var taken = RaftNodeOutput()
    swap(&taken, &output)
    return taken
  }

  private func look() { standing = raft.standing() }

  private func updateFitness() { raft.isUnfit = isUnfit || abstains }

  // MARK: Inputs

  func tick() {
    guard !isInstalling else { return }
    raft.tick()
    look()
  }

  /// Call before each tick, message and `work`: the values depend on the time, and `endInstall` replaces Raft.
  func setLease(withholdsVotes: Bool, holdsLease: Bool) {
    (raft.withholdsVotes, raft.holdsLease) = (withholdsVotes, holdsLease)
  }

  func limitCommits(to limit: UInt64?) {
    raft.limitCommits(to: limit)
    look()
  }

  var storedIndexes: StoredIndexes { raft.storedIndexes() }

  func step(_ message: Message) throws(RaftError) {
    defer { look() }
    guard !isInstalling else { return try stepWhileInstalling(message) }
    if abstains, message.type == .preVote || message.type == .vote { return }
    guard message.type == .propose else { return try raft.step(message) }
    // Accept a forwarded proposal only in the term in which it was made, which `logTerm` carries. The sender proposes
    // again in a later term, so accepting this copy there would duplicate the entry.
    guard leads(message.logTerm) || mutant(.proposalsOfOtherTerms) else { throw .proposalDropped }
    var message = message
    message.logTerm = 0
    try raft.step(message)
  }

  func leads(_ term: UInt64) -> Bool { standing.role == .leader && standing.term == term }

  /// Whether a proposal from `term` can never commit, given that it is not among the committed entries up to one of
  /// term `committed`. The logs of all later terms begin with those entries.
  static func isLost(proposedIn term: UInt64, committed: UInt64) -> Bool { committed > term }

  func propose(_ entries: consuming [Entry]) throws(RaftError) {
    defer { look() }
    guard !isInstalling else { throw .proposalDropped }
    proposedTerm = standing.term
    try raft.propose(entries: consume entries)
  }

  func propose(_ change: ConfigChange) throws(RaftError) {
    defer { look() }
    try raft.propose(change)
  }

  func campaign() throws(RaftError) {
    defer { look() }
    try raft.campaign()
  }

  func readIndex(_ context: [UInt8]) throws(RaftError) { try raft.readIndex(context) }

  func widenReadRound() { raft.widenReadRound() }

  var awaitsNarrowRound: Bool { raft.awaitsNarrowRound() }

  package var readStanding: ReadStanding { raft.readStanding() }

  var mustRecallLeases: Bool { raft.mustRecallLeases }

  func transferLeader(to other: NodeID) { raft.transferLeader(to: other) }

  func reportUnreachable(_ other: NodeID) { raft.reportUnreachable(other) }

  /// Reports that a follower has received a snapshot, or may have one by now. Raft then probes it.
  func reportSnapshot(_ other: NodeID, isSent: Bool) { raft.reportSnapshot(other, isSent: isSent) }

  func forgetLeader() {
    raft.forgetLeader()
    look()
  }

  /// Reports that the entries up to `index` are applied, and have made the membership `changes`.
  func applied(to index: UInt64, changes: [ConfigChange]) throws(RaftError) {
    reported = index
    guard !changes.isEmpty || !applying.isEmpty else { return }
    defer { look() }
    for change in changes {
      _ = try raft.apply(change)
      hasOthers = true
    }
    while let first = applying.first, first.lastIndex <= index { raft.didApply(applying.takeFirst()) }
  }

  /// The last entry that was handed out for applying.
  package var lastHanded: UInt64 { applying.last?.lastIndex ?? standing.applied }

  /// The first entry that can be sent to a follower, and the number of entries read from disk for followers.
  package var firstIndex: UInt64 { retained.firstIndex }
  package var entriesRead: Int { retained.readCount }

  package var isWriting: Bool { !unwritten.isEmpty || !storing.isEmpty }
  package var holdsCommitted: Bool { barrier.isHolding }

  // MARK: Installing a peer's snapshot

  /// Raft is paused from the start, until a peer's database is installed.
  package var isRescuing: Bool { rescuedCommit != nil }

  /// Why the log cannot continue a snapshot that ends with `last`, or nil if it can. The log must be kept, because
  /// other members rely on its entries.
  func objection(toRescueWith last: EntryID) -> String? {
    guard let rescuedCommit else { return nil }
    guard last.index >= max(entries.base.index, 1) else {
      return
        "the peer's data ends at entry \(last.index), but this member's log begins after entry \(entries.base.index)"
    }
    guard last.index > entries.base.index, last.index <= rescuedCommit, (try? entries.term(at: last.index)) != last.term
    else { return nil }
    return "the peer has committed another entry \(last.index) than this member, so it belongs to another history"
  }

  /// Returns false if a snapshot up to `index` is not needed. Otherwise no more entries are handed out for applying
  /// until `endInstall`.
  func beginInstall(of index: UInt64) -> Bool {
    guard isRescuing || (!isInstalling && standing.role != .leader && index > standing.committed) else { return false }
    (isInstalling, barrier) = (true, CommitBarrier())
    return true
  }

  private func stepWhileInstalling(_ message: Message) throws(RaftError) {
    guard message.type == .heartbeat else { return }
    var sign = message
    sign.commit = 0
    try raft.step(sign)
  }

  /// Restarts Raft at the database's applied entry, whether or not the database was replaced. A new database must be
  /// durable by now. Returns false while WAL writes are in flight: call it again later.
  ///
  /// An earlier proposal may or may not be in the snapshot, so it must not be proposed again.
  func endInstall(applied: EntryID, members: ConfigState) throws(RaftNodeError) -> Bool {
    guard !isWriting, !raft.hasWork() else { return false }
    if isRescuing, applied.index == entries.base.index { entries.setBase(term: applied.term) }
    if (try? entries.term(at: applied.index)) != applied.term {
      // Append a snapshot marker, and make acknowledgements wait for it. If the newest checkpoint is later corrupted,
      // the database falls back to the previous one, and only the marker reveals the lost install.
      do { group = try log.append(snapshot: LogMark(applied)) } catch { throw .log(error) }
      hasToSubmit = true
      entries.restart(after: applied)
      submittedIndex = applied.index
    }
    if applied.term > entries.hardState.term {
      entries.hardState = .init(term: applied.term, vote: Node.none, commit: 0)
    }
    // Restore the commit index from before a rescue. Raft then does not campaign until it has again applied the
    // membership changes that this member had applied.
    let logged = min(rescuedCommit.take() ?? 0, entries.lastIndex)
    (entries.hardState.commit, stored.commit) = (max(applied.index, logged), max(stored.commit, logged))
    entries.members = members
    (options.applied, reported) = (applied.index, applied.index)
    do { raft = try Raft(options) } catch { throw .raft(error) }
    updateFitness()
    applying = []
    isInstalling = false
    look()
    return true
  }

  // MARK: Work

  /// Runs Raft until all further work waits for I/O. Throws `noSpace` if the WAL's disk is full. The next call then
  /// retries the records that were not appended.
  func work() throws(RaftNodeError) {
    defer { look() }
    retained.readsLeft = RetainedLog.readsMax
    try write()
    while raft.hasWork() {
      try takeWork()
      try write()
    }
  }

  private func takeWork() throws(RaftNodeError) {
    if let messages = raft.takeMessages() { send(messages) }
    if let reads = raft.takeReadStates() { output.reads += reads }
    let before = responses.count
    if let write = raft.takeWrite(responses: &responses) {
      unwritten.append(Unwritten(write: write, responseCount: responses.count - before))
    }
    let committed: [Entry]?
    do { committed = try raft.takeCommitted() } catch { throw .raft(error) }
    guard let committed, !isInstalling, let receipt = ApplyReceipt(committed) else { return }
    applying.append(receipt)
    // A single member needs no barrier: it applies its whole log at startup.
    if hasOthers, !mutant(.changeAppliedBeforeDurable), barrier.holds(committed) { return }
    if output.committed.isEmpty { output.committed = committed } else { output.committed += committed }
  }

  private func send(_ messages: [Message]) {
    for var message in messages {
      if message.type == .propose { message.logTerm = proposedTerm }
      output.send(message)
    }
  }

  /// Appends pending writes to the WAL, submits them, and releases the responses of writes that are already durable.
  private func write() throws(RaftNodeError) {
    do throws(WALError) {
      while !unwritten.isEmpty, log.canSubmit {
        // Writing the term file blocks. Defer it while WAL writes are in flight, because the disk may be stalled.
        if hasOthers, unwritten[0].write.hardState.term > termFile.term, log.groupsInFlight > 0 { break }
        try append(unwritten[0].write.entries, unwritten[0].write.hardState)
        let written = unwritten.takeFirst()
        storing.append(Storing(group: group, receipt: written.write.receipt, responseCount: written.responseCount))
        taken = 0
      }
      if barrier.needsWrite(of: stored.commit), log.canSubmit { try storeCommit() }
      if hasToSubmit, log.canSubmit {
        submittedGroup = try log.submit()
        submittedIndex = log.last.index
        hasToSubmit = false
      }
      if hasOthers || termFile.exists { try updateTermFile(stored.term) }
    } catch {
      throw .log(error)
    }
    try releaseDurable()
    if barrier.isHolding { output.committed += barrier.release(durableGroup: log.durable.group) }
  }

  private func storeCommit() throws(WALError) {
    barrier.writing(stored.commit, in: try store(stored))
    hasToSubmit = true
  }

  private func append(_ new: [Entry], _ state: NeedletailRaft.HardState) throws(WALError) {
    // The hard state precedes the entries: in a log without one, every entry counts as committed.
    if !state.isEmpty, state.term != stored.term || state.vote != stored.vote {
      if recordsTerms { try updateTermFile(state.term) }
      group = try store(NeedletailRaft.HardState(term: state.term, vote: state.vote, commit: stored.commit))
      hasToSubmit = true
    }
    while taken < new.count {
      let entry = new[taken]
      group = try entry.withBytes { bytes throws(WALError) in
        try log.append(index: entry.index, term: entry.term, payload: bytes)
      }
      hasToSubmit = true
      taken += 1
      entries.append(entry)
    }
    // The commit index follows the entries, so replay has read them when it reads the index. A commit index alone is
    // not submitted: it goes with the next group.
    if !state.isEmpty, state != stored { _ = try store(state) }
  }

  private var recordsTerms: Bool { hasOthers || termFile.hasHadPeers }

  /// Updates the term file with the facts that a corrupt WAL would lose. A term is recorded there before it is in the
  /// WAL, and so before any vote or acknowledgement in it. Blocks on the disk, once per election and once per segment.
  private func updateTermFile(_ term: UInt64) throws(WALError) {
    let generation = log.durableEnd.generation
    if generation == termFile.generation, withholding_ns == termFile.withholding_ns, case .none = termFile.promised,
      term <= termFile.term || !recordsTerms
    {
      return
    }
    var new = termFile
    (new.generation, new.withholding_ns) = (generation, withholding_ns)
    if recordsTerms, !mutant(.termFileNotWritten) || !new.exists { new.term = max(new.term, term) }
    if let promised = new.promised, log.durable.group > 0 {
      let durable = EntryID(term: log.durable.term, index: log.durable.index)
      if options.promised == nil || durable >= EntryID(promised) { new.promised = nil }
    }
    guard new != termFile else { return }
    try new.write(to: log.device)
    termFile = new
    if new.promised == nil { (raft.promised, options.promised) = (nil, nil) }
  }

  private func store(_ state: NeedletailRaft.HardState) throws(WALError) -> UInt64 {
    let group = try log.append(NeedletailWAL.HardState(term: state.term, vote: state.vote, commit: state.commit))
    stored = state
    entries.hardState = state
    return group
  }

  /// Releases the responses of WAL groups that have become durable. `log.reap` has been called.
  private func releaseDurable() throws(RaftNodeError) {
    guard !storing.isEmpty else { return }
    let durable = log.durable.group
    while !storing.isEmpty, storing[0].group <= durable {
      let stored = storing.takeFirst()
      for _ in 0..<stored.responseCount { try release(responses.takeFirst()) }
      raft.didStore(stored.receipt)
    }
  }

  private func release(_ response: Message) throws(RaftNodeError) {
    guard response.to == raft.id else { return output.send(response) }
    // Ignore the response if this member has been removed in the meantime.
    do { try raft.step(fromStorage: response) } catch .unknownPeer {} catch { throw .raft(error) }
  }

  /// Drops applied entries up to `index` from memory. A single member drops all of them, and others keep the last few.
  func forget(through index: UInt64) { entries.compact(to: min(index, standing.applied)) }
}

extension RaftNode {
  convenience init(_ recovered: Recovered, _ options: ConsensusOptions, seed: UInt64) throws(RecoveryError) {
    let opened = recovered.opened
    opened.entries.members = recovered.summary.members.config
    var raft = RaftOptions(id: recovered.store.identity.memberID, storage: opened.entries)
    raft.electionTicks = max(2, Int(clamping: options.election_ms / max(1, options.heartbeat_ms)))
    raft.electionSeed = seed
    raft.checkQuorum = true
    raft.votesCarryCommit = true
    raft.deniedVotesKeepTimer = true
    raft.preVote = options.preVote
    raft.stepDownOnRemoval = true
    raft.minimizesReadRounds = true
    raft.repeatsProbesEmpty = true
    raft.applyingSizeMax = 64 << 20
    raft.messageSizeMax = options.messageBytesMax
    raft.inflightMessagesMax = options.messagesInFlightMax
    raft.uncommittedSizeMax = options.uncommittedBytesMax
    raft.inflightBytesMax = 16 << 20
    do throws(RaftError) { try self.init(raft, opened) } catch {
      throw .badEntry(index: opened.handed, why: "\(error)")
    }
  }
}

/// Raft logs through a callback, which cannot capture the node while it is being initialized.
private final class RaftLogs {
  @exclusivity(unchecked) var records: [LogRecord] = []
}

package enum RaftNodeError: Error, CustomStringConvertible {
  case log(WALError)
  /// Raft's storage is corrupt, or the server has a bug.
  case raft(RaftError)

  package var description: String {
    switch self {
    case .log(let error): "\(error)"
    case .raft(let error): "consensus: \(error)"
    }
  }
}

// These queues mostly hold one element, and `removeFirst` is several times as expensive as `removeLast`.
extension Array {
  fileprivate mutating func takeFirst() -> Element { count == 1 ? removeLast() : removeFirst() }
}
