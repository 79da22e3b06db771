// Raft over the write-ahead log. It writes the log itself, and says what to send and what to apply.
//
// Only `MemberCore` changes it. Any call may leave something in `output`, which the core takes after `work`.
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

  // One thread has it all, and no call comes back in before another has ended: nobody need look for that at each access, which was a
  // fifth of what a write cost here.
  @exclusivity(unchecked) package private(set) var raft: Raft
  /// As of the last call.
  @exclusivity(unchecked) package private(set) var standing: Standing
  package let entries: EntryLog
  package let log: WAL
  private let retained: RetainedLog
  @exclusivity(unchecked) var output = RaftNodeOutput()

  /// What Raft wants written, oldest first; of the first, entries before `taken` are in the log.
  @exclusivity(unchecked) private var unwritten: [Unwritten] = []
  @exclusivity(unchecked) private var taken = 0
  /// What is to be released when a group of the log is durable.
  @exclusivity(unchecked) private var storing: [Storing] = []
  /// Of `storing`, then of `unwritten`.
  @exclusivity(unchecked) private var responses: [Message] = []
  /// The last group with anything that answers rest on.
  @exclusivity(unchecked) private var group: UInt64 = 0
  @exclusivity(unchecked) private var hasToSubmit = false
  /// The last entry whose write was surely begun.
  @exclusivity(unchecked) package private(set) var submittedIndex: UInt64
  /// The last group that was, and how many there were.
  @exclusivity(unchecked) package private(set) var submittedGroup: UInt64 = 0
  @exclusivity(unchecked) private var stored: NeedletailRaft.HardState
  /// The term in which the last proposal was made.
  @exclusivity(unchecked) private var proposedTerm: UInt64 = 0
  /// Handed out for applying, and not reported yet.
  @exclusivity(unchecked) private var applying: [ApplyReceipt] = []
  /// The last entry that was reported as applied.
  @exclusivity(unchecked) private var reported: UInt64
  private let logs = RaftLogs()
  private var options: RaftOptions
  @exclusivity(unchecked) package private(set) var termFile: TermFile
  /// Or has had, in this life.
  @exclusivity(unchecked) private var hasOthers: Bool
  /// See `Raft.isUnfit`.
  @exclusivity(unchecked) var isUnfit = false { didSet { raft.isUnfit = isUnfit } }
  /// The tree is being replaced: the leader hears that this member lives, and nothing else happens.
  @exclusivity(unchecked) package private(set) var isInstalling = false

  /// `options`: storage and the way of writing are set here.
  init(_ options: RaftOptions, _ opened: LogOpener.Opened) throws(RaftError) {
    (log, entries, termFile) = (opened.log, opened.entries, opened.termFile)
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
    // Who was told to go on alone has nobody to keep a promise to.
    options.promised = entries.members.isAlone(options.id) ? nil : termFile.promised.map(EntryID.init)
    self.options = options
    stored = entries.hardState
    submittedIndex = log.last.index
    raft = try Raft(options)
    standing = raft.standing()
    // The log was opened behind a snapshot: as in `endInstall`.
    if hasOthers, log.hasOpenGroup { (group, hasToSubmit) = (log.durable.group + 1, true) }
    // An offer only names an entry: the follower fetches a snapshot that is at least as new.
    entries.makeSnapshot = { [unowned self] () throws(StorageError) in
      NeedletailRaft.Snapshot(index: reported, term: try entries.term(at: reported), members: entries.members)
    }
  }

  /// Nil if there is none.
  func takeOutput() -> RaftNodeOutput? {
    if !logs.records.isEmpty { swap(&output.logs, &logs.records) }
    guard !output.isEmpty else { return nil }
    var taken = RaftNodeOutput()
    swap(&taken, &output)
    return taken
  }

  private func look() { standing = raft.standing() }

  // MARK: What happened

  func tick() {
    guard !isInstalling else { return }
    raft.tick()
    look()
  }

  func tick(missed count: Int) { raft.tick(missed: count) }

  func step(_ message: Message) throws(RaftError) {
    defer { look() }
    guard !isInstalling else { return try stepWhileInstalling(message) }
    guard message.type == .propose else { return try raft.step(message) }
    // Whoever sent it will propose it again when it hears of a later term: it must not enter the log of one by this way, too.
    guard leads(message.logTerm) || mutant(.proposalsOfOtherTerms) else { throw .proposalDropped }
    var message = message
    message.logTerm = 0
    try raft.step(message)
  }

  func leads(_ term: UInt64) -> Bool { standing.role == .leader && standing.term == term }

  /// Whether a proposal that was made in one term, and is not among what was committed up to an entry of another, will never be: the
  /// logs of later terms begin with what was committed then.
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

  func transferLeader(to other: NodeID) { raft.transferLeader(to: other) }

  func reportUnreachable(_ other: NodeID) { raft.reportUnreachable(other) }

  /// A follower was given a snapshot, or may have one now: it is asked.
  func reportSnapshot(_ other: NodeID, isSent: Bool) { raft.reportSnapshot(other, isSent: isSent) }

  func forgetLeader() {
    raft.forgetLeader()
    look()
  }

  /// Entries up to `index` are applied, and have made these changes to the membership.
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

  /// The first entry that a follower can be sent, and how many were read from disk for followers.
  package var firstIndex: UInt64 { retained.firstIndex }
  package var entriesRead: Int { retained.readCount }

  package var isWriting: Bool { !unwritten.isEmpty || !storing.isEmpty }

  // MARK: Another member's snapshot

  /// False where a snapshot of the entries up to `index` is of no use. Else nothing more is handed out for applying until `endInstall`.
  func beginInstall(of index: UInt64) -> Bool {
    guard !isInstalling, standing.role != .leader, index > standing.committed else { return false }
    isInstalling = true
    return true
  }

  private func stepWhileInstalling(_ message: Message) throws(RaftError) {
    guard message.type == .heartbeat else { return }
    var sign = message
    sign.commit = 0
    try raft.step(sign)
  }

  /// Raft begins anew behind the tree, as at a start, whether or not that was replaced; a new tree is durable. False: writes of the log
  /// are under way, and it is to be called again.
  ///
  /// What was proposed before may be in the snapshot: nobody will know, and it must not be proposed again.
  func endInstall(applied: EntryID, members: ConfigState) throws(RaftNodeError) -> Bool {
    guard !isWriting, !raft.hasWork() else { return false }
    if (try? entries.term(at: applied.index)) != applied.term {
      // Acknowledgements wait for it: a tree whose newest checkpoint rots goes back to the one before, and only the log can tell.
      do { group = try log.append(snapshot: LogMark(applied)) } catch { throw .log(error) }
      hasToSubmit = true
      entries.restart(after: applied)
      submittedIndex = applied.index
    }
    if applied.term > entries.hardState.term {
      entries.hardState = .init(term: applied.term, vote: Node.none, commit: 0)
    }
    entries.hardState.commit = applied.index
    entries.members = members
    (options.applied, reported) = (applied.index, applied.index)
    do { raft = try Raft(options) } catch { throw .raft(error) }
    raft.isUnfit = isUnfit
    applying = []
    isInstalling = false
    look()
    return true
  }

  // MARK: Work

  /// All that follows from what happened, until something has to be waited for. Throws `noSpace` where the log has no room:
  /// then what it did not take is tried again by the next call.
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
    if output.committed.isEmpty { output.committed = committed } else { output.committed += committed }
  }

  private func send(_ messages: [Message]) {
    for var message in messages {
      if message.type == .propose { message.logTerm = proposedTerm }
      output.send(message)
    }
  }

  /// Has the log take what waits, begins the write, and releases what is durable already.
  private func write() throws(RaftNodeError) {
    do throws(WALError) {
      while !unwritten.isEmpty, log.canSubmit {
        // The term file is waited for: not on a disk that has yet to show that it answers.
        if hasOthers, unwritten[0].write.hardState.term > termFile.term, log.groupsInFlight > 0 { break }
        try append(unwritten[0].write.entries, unwritten[0].write.hardState)
        let written = unwritten.takeFirst()
        storing.append(Storing(group: group, receipt: written.write.receipt, responseCount: written.responseCount))
        taken = 0
      }
      if hasToSubmit, log.canSubmit {
        submittedGroup = try log.submit()
        submittedIndex = log.last.index
        hasToSubmit = false
      }
      if hasOthers || termFile.exists { try keepTerm(stored.term) }
    } catch {
      throw .log(error)
    }
    try releaseDurable()
  }

  private func append(_ new: [Entry], _ state: NeedletailRaft.HardState) throws(WALError) {
    // Before the entries: of a log that says nothing of terms, as release 0.1.0 wrote them, all counts as committed.
    if !state.isEmpty, state.term != stored.term || state.vote != stored.vote {
      if recordsTerms { try keepTerm(state.term) }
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
    // Behind them: when the word of a commit is read again, the entries that it means have been. Alone it goes with the next
    // group, whenever that is.
    if !state.isEmpty, state != stored { _ = try store(state) }
  }

  private var recordsTerms: Bool { hasOthers || termFile.hasHadPeers }

  /// Has the term file say what a damaged log could not: before the log has the term, and so before anything is promised in it. It waits
  /// for the disk, once an election and once a segment.
  private func keepTerm(_ term: UInt64) throws(WALError) {
    let generation = log.durableEnd.generation
    if generation == termFile.generation, case .none = termFile.promised, term <= termFile.term || !recordsTerms {
      return
    }
    var new = termFile
    new.generation = generation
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

  /// The log's writes have come on. `log.reap` was called.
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
    // A member that was removed meanwhile does not count.
    do { try raft.step(fromStorage: response) } catch .unknownPeer {} catch { throw .raft(error) }
  }

  /// Forgets entries that nobody will ask for: of a member that decides alone all that are applied, else the last few stay.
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
    raft.preVote = options.preVote
    raft.stepDownOnRemoval = true
    raft.sparesReadRounds = true
    raft.repeatsProbesEmpty = true
    raft.readMode = options.readsByLease ? .leaseBased : .safe
    // A tick that is due may be taken late, here and by followers; and clocks may differ by a tenth.
    raft.leaseDriftTicks = 2 + (raft.electionTicks + 9) / 10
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
  /// Raft's storage or this program are broken.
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
