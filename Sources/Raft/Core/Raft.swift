// One cluster member as a state machine. It takes calls and produces `Ready` batches, and has no other effects.
//
// It has no clock, thread, file or socket, and its randomness is seeded. The same sequence of calls produces the same
// batches on every machine. Messages and their order match etcd-raft's, so that its published scripts replay.
//
// `Raft+Inputs` has the inputs, `Raft+Ready` the outputs, and `Raft+Step` the message dispatch. Each role has its own
// file. See docs/internals/raft.md.

package struct Raft {
  package let id: NodeID
  let options: RaftOptions

  package internal(set) var term: UInt64 = 0
  package internal(set) var vote = Node.none
  package internal(set) var role = Role.follower
  package internal(set) var leader = Node.none
  package internal(set) var isLearner = false

  var log: RaftLog
  /// Set while the application cannot do a leader's work. The member then does not campaign.
  package var isUnfit = false
  /// Set while a leader's read lease may rely on this member. It then ignores vote requests of every term and does not
  /// campaign, except in a leadership transfer.
  package var withholdsVotes = false
  /// Set while a quorum withholds its votes for this leader. Reads then need no round. The application must bring it up
  /// to date after reads have arrived, and before Raft handles them.
  package var holdsLease = false
  /// See `limitCommits`.
  package internal(set) var commitLimit: UInt64?
  /// The target of a transfer that begins when `commitLimit` is lifted.
  var nextTransferee = Node.none
  /// See `RaftOptions.promised`. The application clears it once the durable log reaches that entry again.
  package var promised: EntryID?
  package internal(set) var tracker: Tracker

  /// Messages that can be sent immediately.
  var messages: [Message] = []
  /// Vote and append responses, including those to this member. They wait until all currently unstable state is
  /// durable.
  var messagesAfterAppend: [Message] = []

  /// The target of the leadership transfer in progress.
  package internal(set) var transferee = Node.none
  /// At least the index of the last configuration change in the log. No other is accepted until this index is applied.
  var pendingConfigIndex: UInt64 = 0
  /// The payload size of the leader's uncommitted entries.
  var uncommittedSize: UInt64 = 0

  // Reads.
  var readStates: [ReadState] = []
  var reads = ReadRounds()
  /// Local reads since the last batch. A follower forwards them in one message.
  var readsToForward: [Entry] = []
  /// TimeoutNow was sent in this term. Its recipient may become leader at any time, so no lease is valid.
  var isLeaseVoid = false

  // Time.
  /// Ticks since the start.
  var now: UInt64 = 0
  /// Ticks since the leader was last heard from. On the leader, ticks since the last quorum check.
  var electionElapsed = 0
  var heartbeatElapsed = 0
  package internal(set) var randomizedElectionTicks = 0
  var random: UInt64

  // The state as of the last `Ready`.
  var previousSoftState: SoftState
  var previousHardState: HardState
  var stepsOnAdvance: [Message] = []
  var isAwaitingAdvance = false

  /// Restores the member from its storage.
  package init(_ options: RaftOptions) throws(RaftError) {
    try options.validate()
    self.options = options
    id = options.id
    promised = options.promised
    random = options.electionSeed
    let size = options.applyingSizeMax == 0 ? options.messageSizeMax : options.applyingSizeMax
    log = RaftLog(storage: options.storage, applyingSizeMax: size, listener: options.listener)
    tracker = Tracker(
      inflightMessagesMax: options.inflightMessagesMax, inflightBytesMax: options.inflightBytesMax)
    previousSoftState = SoftState(leader: Node.none, role: .follower)
    previousHardState = HardState()
    let initial = options.storage.initialState

    let last = log.lastID
    let membership = try Changer.restore(initial.members, inflightsOf: tracker, lastIndex: last.index)
    switchTo(membership)
    try load(initial.hardState)
    if options.applied > 0 {
      guard options.applied <= log.lastIndex, options.applied >= log.applied else {
        throw .badState(
          "applied(\(options.applied)) is out of range [prevApplied(\(log.applied)), lastIndex(\(log.lastIndex))]")
      }
      // Applied entries are committed, even if the stored commit index is older.
      log.commit(to: options.applied)
      log.applied(to: options.applied, size: 0)
    }
    becomeFollower(term: term, leader: Node.none)
    previousSoftState = softState
    previousHardState = currentHardState
    info(
      "newRaft \(hex(id)) [peers: [\(tracker.config.voters.all.ids.map(hex).joined(separator: ","))], term: \(term), "
        + "commit: \(log.committed), applied: \(log.applied), lastindex: \(last.index), lastterm: \(last.term)]")
  }

  private mutating func load(_ state: HardState) throws(RaftError) {
    if state.isEmpty { return }
    guard state.commit >= log.committed, state.commit <= log.lastIndex else {
      throw .badState(
        "\(hex(id)) state.commit \(state.commit) is out of range [\(log.committed), \(log.lastIndex)]")
    }
    guard state.term <= Limits.numberMax else { throw .badState("term \(state.term) is out of range") }
    log.setCommitted(atStart: state.commit)
    term = state.term
    vote = state.vote
  }

  var softState: SoftState { SoftState(leader: leader, role: role) }

  var currentHardState: HardState { HardState(term: term, vote: vote, commit: log.committed) }

  // MARK: Logging

  func debug(_ text: @autoclosure () -> String) { log.log(.debug, text()) }
  func info(_ text: @autoclosure () -> String) { log.log(.info, text()) }
  func warn(_ text: @autoclosure () -> String) { log.log(.warning, text()) }
  func error(_ text: @autoclosure () -> String) { log.log(.error, text()) }

  /// Formats `[logterm: 1, index: 10, vote: 2]` for log lines about votes.
  func position(_ last: EntryID) -> String { "[logterm: \(last.term), index: \(last.index), vote: \(hex(vote))]" }
}
