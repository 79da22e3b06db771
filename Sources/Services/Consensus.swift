// The seam between requests and the log. Whoever implements it puts proposals into an order that all members agree on, makes
// them durable, and hands them to the apply thread.
import NeedletailMVCC
import NeedletailMember
import NeedletailMessages
import Synchronization

/// Where answers of writes go. Called from the apply and log threads; implemented by whoever owns the connections.
package protocol ReplySink: AnyObject, Sendable {
  /// `status` 0: `body` is the answer's message; else the error's text. The bytes are valid during the call only.
  func reply(to address: ReplyAddress, status: UInt32, body: UnsafeRawBufferPointer)

  /// The answers of a commit: each reactor is woken once, when it has all of its.
  func reply(_ answers: [Applier.Answer])

  /// Messages on streams of one reactor.
  func deliver(_ delivery: StreamDelivery, to reactor: UInt16)
}

extension ReplySink {
  package func reply(_ answers: [Applier.Answer]) {
    for answer in answers { reply(to: answer.address, status: answer.status, body: answer.body) }
  }

  package func refuse(_ address: ReplyAddress, _ error: StatusError) {
    var text = error.message
    text.withUTF8 { reply(to: address, status: error.code.rawValue, body: UnsafeRawBufferPointer($0)) }
  }

  package func answer(_ address: ReplyAddress, _ message: some ProtoEncodable) {
    message.encoded().withUnsafeBytes { reply(to: address, status: 0, body: $0) }
  }

  /// Where nobody opens streams, there are no messages for them.
  package func deliver(_ delivery: StreamDelivery, to reactor: UInt16) {}
}

package protocol Consensus: AnyObject, Sendable {
  /// Queues a command: its answer comes through the `ReplySink`, after it is durable and applied, exactly once; none
  /// where nobody waits. Throws where it was surely not queued. Any thread; never blocks.
  ///
  /// `claim`: what the command has claimed of the quota, which is given back when its cost is known. Where this throws,
  /// the claim is still the caller's. Without `wakes` the caller calls `wake` soon.
  func propose(
    _ tag: CommandTag, _ request: UnsafeRawBufferPointer, reply: ReplyAddress?, claim: Int, wakes: Bool
  ) throws(StatusError)

  /// The same as the leader of this term, or not at all: nobody else proposes it, and nobody waits for its answer.
  func propose(_ tag: CommandTag, _ request: UnsafeRawBufferPointer, leading term: UInt64) throws(StatusError)

  /// Changes the membership, or hands leadership over: the leader's to do, whichever member is asked. The answer comes through
  /// the `ReplySink`. Any thread; never blocks.
  func change(_ rpc: RPC, _ request: UnsafeRawBufferPointer, reply: ReplyAddress) throws(StatusError)

  /// Has the leader answer a call in this member's place. The same.
  func askLeader(_ rpc: RPC, _ request: UnsafeRawBufferPointer, reply: ReplyAddress) throws(StatusError)

  /// Drops the requests that have not reached a log or the leader yet. Their responses still come, once. The same.
  func abandon(_ notice: AbandonedCalls.Notice)

  /// Somebody has proposed, or waits to read: see `ReadGate`.
  func wake()
}

extension Consensus {
  func propose(_ tag: CommandTag, _ request: UnsafeRawBufferPointer, reply: ReplyAddress?) throws(StatusError) {
    try propose(tag, request, reply: reply, claim: 0, wakes: true)
  }

  /// A command that no client has asked for: nobody waits for its answer, and no user need be allowed it. `term`: of the leader that
  /// alone may propose it.
  package func proposeOwn(
    _ tag: CommandTag, _ request: UnsafeRawBufferPointer, _ status: NodeStatus, leading term: UInt64 = 0
  ) throws(StatusError) {
    guard status.users.isEnabled.load(ordering: .relaxed) else { return try propose(tag, request, leading: term) }
    let refusal: StatusError? = Proposer.server.signed(tag, request).withUnsafeBytes { signed in
      do throws(StatusError) {
        try propose(.called, signed, leading: term)
        return nil
      } catch {
        return error
      }
    }
    if let refusal { throw refusal }
  }

  func askLeader(_ rpc: RPC, _ request: [UInt8], reply: ReplyAddress) throws(StatusError) {
    let refusal: StatusError? = request.withUnsafeBytes { request in
      do throws(StatusError) {
        try askLeader(rpc, request, reply: reply)
        return nil
      } catch {
        return error
      }
    }
    if let refusal { throw refusal }
  }
}

/// Counters and states that threads tell each other; all monotone or rare.
package final class NodeStatus: Sendable {
  /// Every reactor reads the fields between the two paddings for every get. They share no cache line with the reference count or with
  /// the counters of commits.
  private let paddingBefore = InlineArray<16, UInt64>(repeating: 0)
  package let term: Atomic<UInt64>
  /// Who leads; 0: nobody that is known of.
  package let leader = Atomic<UInt64>(0)
  /// Nobody has led for three elections' time: streams whose clients want a leader end.
  package let isLeaderless = Atomic<Bool>(false)
  package let isLearner = Atomic<Bool>(false)
  package let users = UserBoard()
  package let reads = ReadGate()
  private let paddingAfter = InlineArray<16, UInt64>(repeating: 0)
  package let leaderChanges = Atomic<UInt64>(0)
  /// Highest entry that is durable.
  package let committed: Atomic<UInt64>
  /// Highest entry that readers can see.
  package let applied: Atomic<UInt64>
  /// Highest entry inside a durable checkpoint: what the log may forget.
  package let checkpointed: Atomic<UInt64>
  package let proposalsPending = Atomic<Int>(0)
  package let proposalBytesPending = Atomic<Int>(0)
  package let proposalsFailed = Atomic<UInt64>(0)
  package let checkpoints = Atomic<UInt64>(0)
  package let slowApplies = Atomic<UInt64>(0)
  /// From a group's submission to the log until it is durable; the log thread records.
  package let logWrites = LatencyHistogram()
  /// How long the oldest write of the log that is under way has taken.
  package let logStall_ns = Atomic<UInt64>(0)
  /// Commits of the tree, until readers see them; the apply thread records.
  package let commits = LatencyHistogram()
  /// Bytes of entries that have become durable.
  package let logBytes = Atomic<UInt64>(0)
  /// Times that space was given back because a client asked; the shrink thread records.
  package let defragmentations = LatencyHistogram()
  /// Snapshots that a client has taken to the end; the snapshot thread records.
  package let snapshots = LatencyHistogram()
  /// Gets that waited off their reactor for the disk.
  package let diskWaits = Atomic<UInt64>(0)
  /// What /health has answered.
  package let healthSuccesses = Atomic<UInt64>(0)
  package let healthFailures = Atomic<UInt64>(0)
  /// The log cannot grow: writes are refused, reads go on.
  package let isLogFull = Atomic<Bool>(false)
  /// The tree cannot grow: applying waits.
  package let isApplyStalled = Atomic<Bool>(false)
  /// Compactions may have left something to remove: at the start, and from each compaction on until it is done.
  package let isRemoving = Atomic<Bool>(true)
  package let alarms = AlarmBoard()
  package let members = MemberBoard()
  package let tokens = TokenBoard()
  package let peers = PeerBoard()
  /// What the scrub of the tree's file has found.
  package let scrub = ScrubFigures()
  /// No further proposal is taken.
  package let isStopping = Atomic<Bool>(false)

  package let requestTimeout_ns: UInt64

  package init(term: UInt64, applied index: UInt64, requestTimeout_ms: Int) {
    requestTimeout_ns = UInt64(max(0, requestTimeout_ms)) * 1_000_000
    self.term = Atomic(term)
    committed = Atomic(index)
    applied = Atomic(index)
    checkpointed = Atomic(index)
  }

  /// Whether this member leads, or is alone.
  package func leads(_ identity: StoreIdentity) -> Bool {
    reads.isOpen.load(ordering: .relaxed) || leader.load(ordering: .relaxed) == identity.memberID
  }

  deinit {
    logWrites.free()
    commits.free()
    defragmentations.free()
    snapshots.free()
  }
}
