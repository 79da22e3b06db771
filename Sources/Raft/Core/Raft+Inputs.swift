// The inputs that the application calls, and accessors for Raft's state.

extension Raft {
  /// Advances the logical clock by one tick. Drop the ticks that were missed during a pause. They would start an
  /// election before the messages that arrived meanwhile are processed.
  package mutating func tick() {
    now += 1
    if role == .leader { tickHeartbeat() } else { tickElection() }
  }

  /// Starts an election now, unless this member withholds its vote.
  package mutating func campaign() throws(RaftError) { try handle(Message(.hup)) }

  /// Handles a message from another member. If it throws, nothing has changed.
  package mutating func step(_ message: Message) throws(RaftError) {
    try check(message)
    try handle(message)
  }

  /// Handles a response for this member that a storage thread released when it finished its work. This is separate from
  /// `step`, so that a peer cannot claim that something is locally durable.
  package mutating func step(fromStorage message: Message) throws(RaftError) {
    try check(fromStorage: message)
    try handle(message)
  }

  /// Throws `.proposalDropped` if the proposal will never commit. Success is no guarantee: a leader change may lose it.
  package mutating func propose(_ data: [UInt8]) throws(RaftError) {
    try propose(entries: [Entry(data: data)])
  }

  /// Proposes several entries at once, which saves messages. Either all are dropped or none.
  package mutating func propose(entries: consuming [Entry]) throws(RaftError) {
    if entries.isEmpty { throw .malformed("no proposal") }
    // Without a message, the leader can number the entries in place.
    if role == .leader { return try handleProposal(consume entries) }
    try handle(Message(.propose, from: id, entries: entries))
  }

  /// A change that is not currently allowed is replaced by an empty entry.
  package mutating func propose(_ change: ConfigChange) throws(RaftError) { try propose(entries: [change.entry]) }

  /// Applies a committed configuration change. For each such entry, either every member calls this or none does. An
  /// invalid change throws `.badConfigChange` on every member, and the entry is a no-op.
  package mutating func apply(_ change: ConfigChange) throws(RaftError) -> ConfigState {
    let membership = try Changer(tracker, lastIndex: log.lastIndex).applying(change)
    switchTo(membership)
    return tracker.configState
  }

  /// Requests the index that must be applied locally before a read is linearizable. It arrives later as a `ReadState`
  /// with this context. If there is no leader or the leader fails, none arrives and the caller must retry. A context
  /// has at most 64 bytes.
  package mutating func readIndex(_ context: [UInt8]) throws(RaftError) {
    if waitingReads >= options.waitingReadsMax || context.count > 64 { throw .readDropped }
    readsToForward.append(Entry(data: context))
  }

  /// Requests a leadership transfer to `other`.
  package mutating func transferLeader(to other: NodeID) {
    try? handle(Message(.transferLeader, from: other))
  }

  /// Forgets the leader but keeps the term, so that this member can grant votes immediately.
  package mutating func forgetLeader() { try? handle(Message(.forgetLeader)) }

  /// Reports that the last message to `other` was probably lost.
  package mutating func reportUnreachable(_ other: NodeID) { try? handle(Message(.unreachable, from: other)) }

  /// Reports whether the snapshot for `other` was sent completely. It receives nothing else until this call, or until it
  /// acknowledges the snapshot.
  package mutating func reportSnapshot(_ other: NodeID, isSent: Bool) {
    try? handle(Message(.snapshotStatus, from: other, reject: !isSent))
  }

  /// For tests and scripts: sets the election timeout until the next change of role.
  package mutating func setRandomizedElectionTicks(_ ticks: Int) { randomizedElectionTicks = ticks }

  // MARK: State

  /// Changes nothing. It is `mutating` because a non-mutating call on a `Raft` stored in a class copies the whole
  /// struct.
  package mutating func standing() -> Standing {
    Standing(
      role: role, leader: leader, term: term, committed: log.committed, applied: log.applied, lastIndex: log.lastIndex,
      isChangingMembers: isChangingMembers)
  }
  package var committed: UInt64 { log.committed }
  package var applied: UInt64 { log.applied }
  package var lastIndex: UInt64 { log.lastIndex }
  package func termOfEntry(at index: UInt64) -> UInt64? { try? log.term(at: index) }
  /// Nil if they cannot be read.
  package var unappliedEntries: [Entry]? { try? log.slice(log.applied + 1..<log.lastIndex + 1, encodedSizeMax: .max) }
  /// The progress of all members; meaningful on the leader.
  package var progress: ProgressMap { tracker.progress }
  package var config: MemberConfig { tracker.config }
  /// A snapshot was accepted but is not stored yet, so the configuration is ahead of the applied state.
  package var isRestoring: Bool { log.hasSnapshotPending }
  /// Whether this leader has applied an entry of its own term, and thus all entries of earlier terms.
  package var hasAppliedOwnTerm: Bool { role == .leader && termOfEntry(at: log.applied) == term }
  /// Whether this leader may have a configuration change in flight.
  package var isChangingMembers: Bool { role == .leader && pendingConfigIndex > log.applied }
}
