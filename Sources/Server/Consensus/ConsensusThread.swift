// The consensus thread: Raft, the write-ahead log and the connections to other members, in one loop. Proposals go in, and what all
// members agree on goes to the apply thread. A lone server is a cluster of one: it decides by its own log.
//
// One thread for all three, because each step of a write passes all of them: a follower's answer to an entry takes one wake-up, and
// a question about reads two. Nothing here waits for a peer, or for a write of the log.
// This file has what other threads call, and the turn;
// `+Proposals` is what becomes of a proposal, `+Log` what a full disk does, `+Care` what is kept for whom, `+Members` changes of the
// membership, `+Peers` what other members ask and answer; `+Reads`, `+Leadership` and `+Install` are what they say.
import CNeedletail
import Glibc
import Logging
import NeedletailMVCC
import NeedletailMember
import NeedletailMessages
import NeedletailRaft
import NeedletailServices
import NeedletailThreads
import NeedletailWAL
import Synchronization

/// Raft's word for no member at all.
let nobody = NeedletailRaft.Node.none

package struct ConsensusOptions: Sendable {
  /// Proposals are refused while so many agreed entries wait to be applied.
  package var applyLagLimit: UInt64 = 5_000
  /// Proposals are refused while others of so many bytes wait for the log or to be applied.
  package var pendingBytesLimit = 256 << 20
  /// How long a full disk is given before the log is tried again.
  package var fullRetry_ms = 1_000
  /// When whoever waits for an outcome is told that it is unknown: etcd's 5 s and two elections.
  package var requestTimeout_ms = 7_000
  package var heartbeat_ms: UInt64 = 100
  package var election_ms: UInt64 = 1_000
  package var preVote = true
  /// A leader that a majority has answered lately asks nobody about reads: it trusts the clocks.
  package var readsByLease = false
  /// Changes that would cost the majority are refused.
  package var checksReconfiguration = true
  package var learnersMax = 1
  /// Applied entries that stay in memory for members that are behind: more of them than a cut of a second misses.
  package var catchUpEntries: UInt64 = 100_000
  /// How large the log on disk may grow for members that are further behind.
  package var retainedBytes = 1 << 30

  package init() {}
}

/// What the thread tells the rest of the process, beside answers.
package struct ConsensusNews: Sendable {
  /// The term that this member leads, once it has applied all that was agreed on before; nil: it doesn't.
  package var leads: @Sendable (_ term: UInt64?) -> Void = { _ in }
  /// Another member has a snapshot for this one, which is too far behind for its log.
  package var isBehind: @Sendable (_ peer: UInt64) -> Void = { _ in }
  /// The cluster wants nothing of this member any more; why.
  package var isExpelled: @Sendable (String) -> Void = { _ in }

  package init() {}
}

/// Sendable: reactors touch the queue, the mail and the status, which are made for it; the rest belongs to the thread from `start`
/// until `stop` has joined it.
package final class ConsensusThread: Consensus, @unchecked Sendable {
  /// What comes seldom.
  enum Mail: Sendable {
    case change(RPC, [UInt8], ReplyAddress)
    case ask(RPC, [UInt8], ReplyAddress, member: UInt64)
    /// A part of this server has answered another member's call.
    case answered(ReplyAddress, status: UInt32, [UInt8])
    case fetched(FetchedSnapshot)
    /// The apply thread has ended an install, and its tree holds all up to this entry.
    case installed(EntryID)
    case abandoned(AbandonedCalls.Notice)
  }

  let options: ConsensusOptions
  let queue: ProposalQueue
  let poller: Poller
  private let mail = Guarded<[Mail]>([])
  private let hasMail = Atomic(false)
  let status: NodeStatus
  let quota: Quota
  let timeout: RequestTimeout
  let apply: ApplyThread
  let checkpoints: CheckpointTrigger
  let sink: any ReplySink
  let latch: Latch
  let logger: Logger
  let replica: RaftNode
  let identity: StoreIdentity
  /// This process's, among all that propose.
  let life = UInt64.random(in: 1...UInt64.max)
  package let reports: ApplyReports
  /// Set before `start`.
  package var news = ConsensusNews()
  /// What this member says of itself.
  var ownRecord = MemberRecord(Member())
  @exclusivity(unchecked) var network: PeerNetwork?
  /// Answers calls of other members; cut when the node stops.
  var server: KVServer?
  let reactors: Int

  // What this thread alone touches, no call within another's: looking for that at each access was a seventh of what a put cost here.

  /// Nobody leads, or too much is under way.
  @exclusivity(unchecked) var held = ProposalList()
  /// Other members' proposals that this leader can't take now.
  @exclusivity(unchecked) var postponed = PostponedProposals()
  @exclusivity(unchecked) var abandoned = AbandonedCalls()
  /// Nil once the authentication state can be trusted.
  @exclusivity(unchecked) var authRecovery: AuthRecovery?
  /// For a member that has become the only voter: the last entry that the former voters may have committed.
  @exclusivity(unchecked) var soleVoterAfter: UInt64?
  /// Of the last entry that was handed on.
  @exclusivity(unchecked) var handedTerm: UInt64 = 0
  @exclusivity(unchecked) var waiting = WaitingProposals()
  @exclusivity(unchecked) var questions: ReadQuestions
  /// Who leads, and since which term, as of the last look at the questions.
  @exclusivity(unchecked) var askedLeader: (UInt64, term: UInt64) = (nobody, 0)
  /// Groups of the log that are not yet durable, and when each was submitted.
  @exclusivity(unchecked) var submissions: [(group: UInt64, at_ns: UInt64)] = []
  @exclusivity(unchecked) var tick_ns: UInt64 = 0
  @exclusivity(unchecked) var ledTerm: UInt64?
  /// Since when nobody leads, as far as is known; 0: somebody does.
  @exclusivity(unchecked) var leaderless_ns: UInt64 = 0
  /// The last election of which this member has heard.
  var elected_ns: UInt64 = 0
  /// Another member is to lead, before this one stops.
  let isResigning = Atomic(false)
  var resignDue_ns: UInt64 = 0
  @exclusivity(unchecked) var mustTurn = false
  @exclusivity(unchecked) private var stopBy_ns = UInt64.max
  private var thread: Thread?

  // Of `+Members`, `+Peers` and `+Care`.
  @exclusivity(unchecked) var memberCalls: [MemberCall] = []
  @exclusivity(unchecked) var transfer: MemberCall?
  @exclusivity(unchecked) var asked: [UInt64: AskedCall] = [:]
  @exclusivity(unchecked) var unasked: [AskedCall] = []
  var lastCall: UInt64 = 0
  @exclusivity(unchecked) var publishDue_ns: UInt64 = 0
  /// When the cluster was last told of this member.
  @exclusivity(unchecked) var proposedRecord_ns: UInt64 = 0
  @exclusivity(unchecked) var recycledIndex: UInt64 = 0
  /// What the log's segments took at the last look.
  @exclusivity(unchecked) var askedBytes = 0
  /// Who fetches a snapshot, and the entry behind which it will go on.
  @exclusivity(unchecked) var fetching: [UInt64: UInt64] = [:]
  @exclusivity(unchecked) var offerDue_ns: UInt64 = 0
  /// Where Raft is to go on, behind a snapshot.
  @exclusivity(unchecked) var installed: EntryID?

  package init(
    _ replica: RaftNode, _ identity: StoreIdentity, options: ConsensusOptions, status: NodeStatus, quota: Quota,
    apply: ApplyThread, checkpoints: CheckpointTrigger, sink: any ReplySink, reactors: Int, latch: Latch, logger: Logger
  ) throws(RecoveryError) {
    self.replica = replica
    self.identity = identity
    self.checkpoints = checkpoints
    self.options = options
    self.status = status
    self.quota = quota
    self.reactors = reactors
    timeout = RequestTimeout(limit_ms: options.requestTimeout_ms, status: status, sink: sink)
    self.apply = apply
    self.sink = sink
    self.latch = latch
    self.logger = logger
    questions = ReadQuestions(life: life)
    let queue = try ProposalQueue()
    do { poller = try Poller(signals: [queue.eventDescriptor, replica.log.completionDescriptor]) } catch {
      queue.free()
      throw error
    }
    self.queue = queue
    reports = ApplyReports(applied: status.applied.load(ordering: .relaxed)) { queue.wake() }
    replica.entries.makeSnapshot = { [unowned self] () throws(StorageError) in try offerSnapshot() }
    if replica.log.isFull { noteFull("a new segment", ENOSPC) }
  }

  deinit {
    held.freeAll()
    var rest = waiting.takeAll()
    rest.freeAll()
    queue.free()
  }

  // MARK: Any thread

  package func propose(
    _ tag: CommandTag, _ request: UnsafeRawBufferPointer, reply: ReplyAddress?, claim: Int, wakes: Bool
  ) throws(StatusError) { try propose(tag, request, reply: reply, claim: claim, term: 0, wakes: wakes) }

  package func propose(
    _ tag: CommandTag, _ request: UnsafeRawBufferPointer, leading term: UInt64
  ) throws(StatusError) { try propose(tag, request, reply: nil, claim: 0, term: term, wakes: true) }

  private func propose(
    _ tag: CommandTag, _ request: UnsafeRawBufferPointer, reply: ReplyAddress?, claim: Int, term: UInt64, wakes: Bool
  ) throws(StatusError) {
    do { try admit(Command.headSize + request.count) } catch {
      status.proposalsFailed.wrappingAdd(1, ordering: .relaxed)
      throw error
    }
    guard let proposal = Proposal.make(tag, request, reply: reply) else { throw StatusError.tooManyRequests }
    proposal.pointee.claim = claim
    proposal.pointee.term = term
    status.proposalsPending.wrappingAdd(1, ordering: .relaxed)
    status.proposalBytesPending.wrappingAdd(proposal.pointee.byteCount, ordering: .relaxed)
    queue.push(proposal, wakes: wakes)
  }

  private func admit(_ byteCount: Int) throws(StatusError) {
    guard !status.isStopping.load(ordering: .relaxed) else { throw StatusError.stopped }
    guard !status.isLogFull.load(ordering: .relaxed), !status.isApplyStalled.load(ordering: .relaxed) else {
      throw StatusError.noSpace
    }
    let applied = status.applied.load(ordering: .relaxed)
    let committed = status.committed.load(ordering: .relaxed)
    guard committed <= applied || committed - applied <= options.applyLagLimit,
      status.proposalsPending.load(ordering: .relaxed) <= options.applyLagLimit || !apply.holdsConsensusUp,
      status.proposalBytesPending.load(ordering: .relaxed) + byteCount <= options.pendingBytesLimit
    else { throw StatusError.tooManyRequests }
  }

  package func change(_ rpc: RPC, _ request: UnsafeRawBufferPointer, reply: ReplyAddress) throws(StatusError) {
    try post(.change(rpc, [UInt8](request), reply))
  }

  package func askLeader(_ rpc: RPC, _ request: UnsafeRawBufferPointer, reply: ReplyAddress) throws(StatusError) {
    try post(.ask(rpc, [UInt8](request), reply, member: nobody))
  }

  /// The same of any member.
  package func ask(_ member: UInt64, _ rpc: RPC, _ request: [UInt8], reply: ReplyAddress) throws(StatusError) {
    try post(.ask(rpc, request, reply, member: member))
  }

  package func abandon(_ notice: AbandonedCalls.Notice) {
    // Best effort: the request timeout drops the proposal in any case.
    try? post(.abandoned(notice))
  }

  /// An answer to another member's call.
  package func answered(_ address: ReplyAddress, status: UInt32, _ body: [UInt8]) {
    deliver(.answered(address, status: status, body))
  }

  /// What can't be refused.
  func deliver(_ letter: Mail) {
    mail.withLock { $0.append(letter) }
    hasMail.store(true, ordering: .sequentiallyConsistent)
    queue.wake()
  }

  private static var mailMax: Int { 4096 }

  private func post(_ letter: Mail) throws(StatusError) {
    guard !status.isStopping.load(ordering: .relaxed) else { throw StatusError.stopped }
    let isTaken = mail.withLock { mail in
      guard mail.count < ConsensusThread.mailMax else { return false }
      mail.append(letter)
      return true
    }
    guard isTaken else { throw StatusError.tooManyRequests }
    hasMail.store(true, ordering: .sequentiallyConsistent)
    queue.wake()
  }

  package func wake() { queue.wake() }

  /// Lets the log forget what the last checkpoint holds.
  package func recycleSoon() { queue.wake() }

  package func start() throws(ThreadError) {
    thread = try Thread("consensus") { self.run() }
  }

  /// Has another member lead, where one can. Returns when that is so, or can't be; writes go on meanwhile.
  package func handOver() {
    let end = monotonicNanoseconds() + options.election_ms * 1_000_000
    isResigning.store(true, ordering: .sequentiallyConsistent)
    queue.wake()
    while isResigning.load(ordering: .sequentiallyConsistent), monotonicNanoseconds() < end { usleep(500) }
  }

  /// Makes what is queued durable, hands it on, and ends. Reactors have stopped proposing before; what slips in
  /// nevertheless is answered here.
  package func stop() {
    status.isStopping.store(true, ordering: .releasing)
    queue.wake()
    thread?.join()
    queue.leave()
    var late = queue.takeAll()
    refuse(&late, .stopped)
  }

  // MARK: The thread

  var isFull: Bool { status.isLogFull.load(ordering: .relaxed) }

  /// Whether anybody else has a part in the cluster, with a vote or without.
  @exclusivity(unchecked) var hasOthers = false

  private func run() {
    tick_ns = bootNanoseconds()
    noteMembers(status.members.table)
    mustTurn = true
    while true {
      let ready = poller.wait(atMost_ms: sleep_ms)
      let isStopping = status.isStopping.load(ordering: .acquiring)
      do throws(RaftNodeError) { try turn(ready) } catch { return latch.fail("\(error)") }
      if isStopping, hasFinished() { break }
    }
    // Where the disk is full, what is pending may or may not be found in the log by the next start.
    var rest = waiting.takeAll()
    rest.append(held)
    held = ProposalList()
    refuse(&rest, .timedOut)
    endCalls()
    network = nil
    replica.log.close()
  }

  /// Until something is due.
  private var sleep_ms: Int32 {
    if mustTurn { return 0 }
    if status.isStopping.load(ordering: .relaxed) { return waiting.isEmpty || isFull ? 0 : 10 }
    let isQuiet = waiting.isEmpty && held.isEmpty && memberCalls.isEmpty && asked.isEmpty && unasked.isEmpty
    var most: Int32 = isFull ? Int32(clamping: options.fullRetry_ms) : isQuiet ? -1 : 500
    if hasOthers || soleVoterAfter != nil || network?.links.isEmpty == false {
      let next_ns = tick_ns + options.heartbeat_ms * 1_000_000
      let now = bootNanoseconds()
      let due = next_ns <= now ? 0 : Int32(clamping: (next_ns - now) / 1_000_000 + 1)
      most = most < 0 ? due : min(most, due)
    }
    return most
  }

  private func turn(_ ready: UnsafeBufferPointer<epoll_event>) throws(RaftNodeError) {
    mustTurn = false
    let now = monotonicNanoseconds()
    let new = queue.takeAll()
    try takeReports()
    if let events = network?.receive(ready, now_ns: now), !events.isEmpty {
      skipPause()
      take(events, now)
    }
    tick()
    if hasMail.exchange(false, ordering: .sequentiallyConsistent) {
      for letter in mail.withLock({ mail in
        defer { mail = [] }
        return mail
      }) { take(letter, now) }
    }
    changeMembers(now)
    // Behind all that makes calls: one that is left would wait for the next heartbeat.
    askOthers(now)
    takePostponed(now)
    if !abandoned.isEmpty { dropAbandoned() }
    propose(new, now)
    ask(now)
    if isResigning.load(ordering: .relaxed) { resign(now) }
    try drive(now)
    lead(now)
    if authRecovery != nil { checkAuthRecovery() }
    if soleVoterAfter != nil { checkSoleLeadership() }
    mindDisk(now)
    expire(now)
    offerSnapshots(now)
    try care()
    network?.finishTurn(now_ns: now)
    awaitReports()
  }

  /// Has Raft know of all ticks that are due but one. Between the arrival of a read and its answer: no lease may outlive a pause. True: one
  /// is left.
  @discardableResult
  func skipPause() -> Bool {
    let length = options.heartbeat_ms * 1_000_000
    let due = (bootNanoseconds() - tick_ns) / length
    if due > 1 {
      replica.tick(missed: Int(due - 1))
      tick_ns += (due - 1) * length
    }
    return due > 0
  }

  private func tick() {
    guard skipPause() else { return }
    tick_ns += options.heartbeat_ms * 1_000_000
    if hasOthers || replica.standing.role != .leader { replica.tick() }
  }

  private func takeReports() throws(RaftNodeError) {
    let (applied, changes) = reports.take()
    do throws(RaftError) { try replica.applied(to: applied, changes: changes) } catch { throw .raft(error) }
    if !changes.isEmpty {
      for case (_, let change?) in changes { log(change) }
      membersChanged()
    }
    grant(applied)
  }

  /// Has the apply thread wake this one where something here waits for it.
  private func awaitReports() {
    var index = replica.isInstalling ? nil : questions.awaitedIndex
    let handed = replica.lastHanded
    let isStuck =
      !held.isEmpty || replica.standing.committed > handed || (replica.standing.role == .leader && ledTerm == nil)
      || authRecovery != nil || soleVoterAfter != nil
    if isStuck, handed > replica.standing.applied { index = min(index ?? .max, handed) }
    reports.await(index)
    if let index, status.applied.load(ordering: .sequentiallyConsistent) >= index { mustTurn = true }
  }

  // MARK: Raft

  private func drive(_ now: UInt64) throws(RaftNodeError) {
    do throws(WALError) { try replica.log.reap(wait: false) } catch { throw .log(error) }
    noteDurable(now)
    let before = replica.submittedGroup
    try work()
    // Before any read is granted: its response header carries the term.
    status.term.store(replica.standing.term, ordering: .relaxed)
    if replica.submittedGroup > before { submissions.append((replica.submittedGroup, now)) }
    let output = replica.output
    replica.output = RaftNodeOutput()
    for entries in output.committed { try hand(entries) }
    for read in output.reads { questions.answered(read) }
    if !output.reads.isEmpty, status.reads.isWanted { mustTurn = true }
    if options.readsByLease { showLease() }
    var lost: [UInt64] = []
    // Raft passes on what was meant for a leader. No member speaks in another's name: who asked does so again.
    for message in output.messages where message.from == identity.memberID {
      noteOffer(message)
      guard network?.send(message) != true else { continue }
      if !lost.contains(message.to) { lost.append(message.to) }
      if message.type == .propose { takeBack(message.entries) }
    }
    for peer in lost { replica.reportUnreachable(peer) }
    grant(status.applied.load(ordering: .acquiring))
  }

  private func noteDurable(_ now: UInt64) {
    let durable = replica.log.durable.group
    while let first = submissions.first, first.group <= durable {
      status.logWrites.record(now - min(now, first.at_ns), times: 1)
      submissions.removeFirst()
    }
  }

  // MARK: The end

  /// Whether a stop may go on: nothing of this member's is under way, and somebody else leads, if there is anybody.
  private func hasFinished() -> Bool {
    let now = monotonicNanoseconds()
    if stopBy_ns == .max {
      // A single member waits only for its disk, and for as long as its clients do.
      stopBy_ns = now + (hasOthers ? options.election_ms : UInt64(options.requestTimeout_ms)) * 1_000_000
      isResigning.store(hasOthers, ordering: .relaxed)
      mustTurn = true
      return false
    }
    return now >= stopBy_ns || (isIdle && !isResigning.load(ordering: .relaxed))
  }

  private var isIdle: Bool { queue.isEmpty && (isFull || (waiting.isEmpty && held.isEmpty)) }
}
