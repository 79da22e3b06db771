// Requests of the KV service, decoded, whichever frontend they came from. Reads run where they are called, on a view
// that the caller has pinned; writes are judged as far as that needs no store, then proposed.
import NeedletailBackend
import NeedletailMVCC
import NeedletailMember
import NeedletailMessages
import NeedletailThreads

package struct ServiceOptions: Sendable {
  package var member = MemberOptions()
  package var users = UserOptions()
  package var snapshots = SnapshotOptions()
  package var leases = LeaseOptions()
  /// In bytes.
  package var requestLimit = 0
  package var txnOperationsMax = 0

  package init() {}
}

/// Immutable, shared by all reactors. It owns the threads that only serve requests.
package final class KVServer: Service {
  package let store: Store
  package let status: NodeStatus
  package let quota: Quota
  let consensus: MemberInbox
  let sink: Replies
  private let snapshots: SnapshotService
  let hashes: HashService
  let reads: LongReads
  let passwords: PasswordThreads
  let recipes: RecipeThread
  let watch: WatchHub
  /// Nil where the v2 API is not served.
  package let v2: V2Service?
  private let shrink: ShrinkThread
  let member: MemberOptions
  let users: UserOptions
  let leases: LeaseOptions
  private let requestLimit: Int
  private let txnOperationsMax: Int
  /// `txnOperationsMax` is of the longest lists on a way through nested transactions, as in etcd. All lists together, which branch by
  /// branch could fill a request, have so many times as many parts.
  private static var partsPerOperation: Int { 64 }
  package var partsMax: Int { KVServer.partsPerOperation * txnOperationsMax }

  package init(
    _ context: ServiceContext, watch: WatchHub, shrink: ShrinkThread, v2: V2Service?, _ options: ServiceOptions
  ) {
    (store, status, quota) = (context.store, context.status, context.quota)
    (consensus, sink) = (context.inbox, context.sink)
    (self.watch, self.shrink, self.v2) = (watch, shrink, v2)
    (member, users, leases) = (options.member, options.users, options.leases)
    (requestLimit, txnOperationsMax) = (options.requestLimit, options.txnOperationsMax)
    snapshots = SnapshotService(store, status: status, sink: sink, options: options.snapshots, logger: context.logger)
    hashes = HashService(store, status: status, sink: sink)
    reads = LongReads(store, sink: sink)
    passwords = PasswordThreads(sink: sink)
    recipes = RecipeThread(store, status: status, sink: sink, latch: context.latch, logger: context.logger)
    status.tokens.setIdleTime(seconds: users.tokenTTL)
  }

  private var threads: [any Service] { [snapshots, hashes, reads, passwords] }

  package func start() throws(ThreadError) {
    for thread in threads { try thread.start() }
    try recipes.start(self)
  }

  package func stop() {
    recipes.stop()
    for thread in threads { thread.stop() }
  }

  /// The first step of a stop: calls that wait for others, perhaps for ever, are told while reactors still run.
  package func endWaitingCalls() { recipes.endWaiting() }

  /// A reader slot for one thread; the caller frees it.
  package func makeReader() throws(DatabaseError) -> ReaderHandle { try store.database.makeReader() }

  package enum RangeOutcome: Sendable {
    /// The answer's message is in the output.
    case appended
    /// It is larger than what is built at once, or takes longer: `rangeStream` gives it in chunks. What is in the output is no answer.
    case tooLarge
  }

  /// Answers a RangeRequest from the view: appends the response's message. On one node every view holds all that was
  /// acknowledged before it was pinned, because answers follow publication: linearizable and serializable reads are the
  /// same. `cuts`: where the frames of the answer are cut, for those who write it where it is sent from. `atOnce`: how many bytes
  /// of a range are, where that is less than usual.
  package func range(
    _ view: SnapshotView, _ body: UnsafeRawBufferPointer, cuts: UnsafeMutablePointer<FrameCuts>? = nil,
    atOnce: Int = .max, into out: inout OutBuffer
  ) throws(StatusError) -> RangeOutcome {
    let request = try rangeRequest(body)
    guard var query = RangeQuery(request) else { throw invalid(request) }
    query.cuts = cuts
    query.atOnce = atOnce
    query.prefersStream = true
    query.term = status.term.load(ordering: .relaxed)
    do { try store.range(view, query, into: &out) } catch { return try outcome(of: error) }
    return .appended
  }

  /// Looks up the records of plain gets together: see `Store.find`. Here, because whoever takes the store from another
  /// module retains it.
  package func find(
    _ view: SnapshotView, _ keys: UnsafeBufferPointer<UnsafeRawBufferPointer>,
    into records: UnsafeMutablePointer<UnsafeRawBufferPointer?>, readsAhead: Bool
  ) -> Bool { store.find(view, keys, into: records, readsAhead: readsAhead) }

  package func find(_ view: SnapshotView, _ key: UnsafeRawBufferPointer, into record: inout UnsafeRawBufferPointer?)
    -> Bool
  {
    store.find(view, key, into: &record)
  }

  package func isInMemory(_ view: SnapshotView, _ key: UnsafeRawBufferPointer) -> Bool { store.isInMemory(view, key) }

  /// See `Store.appendStart`.
  package func appendStart(
    _ key: UnsafeRawBufferPointer, _ record: UnsafeRawBufferPointer, revision: UInt64, into out: inout OutBuffer
  ) throws(StatusError) -> UnsafeRawBufferPointer {
    let term = status.term.load(ordering: .relaxed)
    do { return try store.appendStart(key, record, revision: revision, term: term, to: &out) } catch {
      throw StatusError(error)
    }
  }

  /// Appends the RangeResponse body of a plain get whose record was looked up.
  @inline(__always)
  package func append(
    _ key: UnsafeRawBufferPointer, _ record: UnsafeRawBufferPointer?, revision: UInt64, into out: inout OutBuffer
  ) throws(StatusError) {
    let term = status.term.load(ordering: .relaxed)
    do { try store.append(key, record, revision: revision, term: term, to: &out) } catch {
      throw StatusError(error)
    }
  }

  @inline(never)
  private func outcome(of error: MVCCError) throws(StatusError) -> RangeOutcome {
    switch error {
    case .answerTooLarge(let limit) where limit < store.answerLimit: return .tooLarge
    case .tooMuchToRead: return .tooLarge
    default: throw StatusError(error)
    }
  }

  /// A range in chunks, on a snapshot of its own. Without `maySort`, only key order is accepted, as in etcd's RangeStream.
  package func rangeStream(
    _ body: UnsafeRawBufferPointer, _ form: RangeStream.Form, maySort: Bool
  ) throws(StatusError) -> RangeStream {
    let request = try rangeRequest(body)
    guard var query = RangeQuery(request) else { throw invalid(request) }
    guard query.target == .key || maySort else { throw StatusError.invalidSortOption }
    query.term = status.term.load(ordering: .relaxed)
    let reader: ReaderHandle
    do { reader = try store.database.makeReader() } catch { throw StatusError.tooManyLargeRanges }
    do { return try RangeStream(store, reader, query, form) } catch { throw StatusError(error) }
  }

  @inline(__always)
  private func rangeRequest(_ body: UnsafeRawBufferPointer) throws(StatusError) -> RangeRequestView {
    do { return try RangeRequestView(body) } catch { throw malformed("RangeRequest", error) }
  }

  @inline(never)
  private func invalid(_ request: RangeRequestView) -> StatusError {
    request.key.isEmpty ? StatusError.emptyKey : StatusError.invalidSortOption
  }

  /// Judges a put and proposes it; `body` is the request message. The answer comes through the reply sink. `caller`, here as in all
  /// that is proposed: the user who asks for it. While users are asked for, the log does nothing for nobody.
  /// Without `wakes` nothing may come of it, nor of others' proposals, before `wakeConsensus`.
  package func put(
    _ body: UnsafeRawBufferPointer, reply: ReplyAddress, by caller: Caller? = nil, wakes: Bool = true
  ) throws(StatusError) {
    let request: PutRequestView
    do { request = try PutRequestView(body) } catch { throw malformed("PutRequest", error) }
    let command = PutCommand(request)
    do throws(MVCCError) { try command.validate(keyLimit: store.keyLimit) } catch { throw StatusError(error) }
    let cost = Transaction.cost(of: command)
    guard try admit(cost, reply: reply) else { return }
    try propose(.put, body, reply, claim: cost, by: caller, wakes: wakes)
  }

  /// Judges a delete and proposes it.
  package func deleteRange(
    _ body: UnsafeRawBufferPointer, reply: ReplyAddress, by caller: Caller? = nil
  ) throws(StatusError) {
    let request: DeleteRangeRequestView
    do { request = try DeleteRangeRequestView(body) } catch { throw malformed("DeleteRangeRequest", error) }
    do { try DeleteRangeCommand(request).validate() } catch { throw StatusError(error) }
    _ = try admit(0, reply: reply)
    try propose(.deleteRange, body, reply, by: caller)
  }

  /// Judges a transaction. One that only reads is answered from the view that `pin` gives: its TxnResponse is appended
  /// and this is true. Any other is proposed, and one that reads much goes to a thread of its own: then this is false.
  /// `count` receives the operations of a transaction that is answered here.
  package func txn(
    _ body: UnsafeRawBufferPointer, pin: () -> SnapshotView, reply: ReplyAddress, by caller: Caller? = nil,
    atOnce: Int = .max, count: (OperationCounts) -> Void = { _ in }, into out: inout OutBuffer
  ) throws(StatusError) -> Bool {
    let term = status.term.load(ordering: .relaxed)
    if let gets = multiGet(body), store.read(pin(), gets, term: term, bytesMax: atOnce, into: &out) {
      count(OperationCounts(reads: gets.count))
      return true
    }
    let transaction: Transaction
    do {
      transaction = try Transaction(parsing: body, partsMax: partsMax)
    } catch .nestedTooDeeply, .tooManyParts {
      // Deeper than any budget of operations reaches, or wider than there is memory for.
      throw StatusError(MVCCError.tooManyOperations)
    } catch {
      throw malformed("TxnRequest", error)
    }
    do throws(MVCCError) {
      try transaction.validate(operationsMax: txnOperationsMax, keyLimit: store.keyLimit)
      if transaction.isReadOnly {
        count(try store.readTransaction(pin(), transaction, term: term, .inline(bytesMax: atOnce), into: &out))
        return true
      }
    } catch {
      switch error {
      case .tooMuchToRead, .answerTooLarge:
        try readApart([UInt8](body), reply, caller)
        return false
      default: throw StatusError(error)
      }
    }
    let cost = transaction.putCost
    if try admit(cost, reply: reply) { try propose(.txn, body, reply, claim: cost, by: caller) }
    return false
  }

  /// Nil also where they are more than may be looked up at once: a get counts as two records.
  func multiGet(_ body: UnsafeRawBufferPointer) -> MultiGet? {
    MultiGet(body, countMax: min(txnOperationsMax, store.reads.inlineRecords / 2))
  }

  /// `body`: a transaction that was found valid and only reads.
  private func readApart(_ body: [UInt8], _ reply: ReplyAddress, _ caller: Caller?) throws(StatusError) {
    let (store, term) = (store, status.term.load(ordering: .relaxed))
    try reads.read(reply) { (view, goesOn, out) throws(StatusError) in
      try self.judge(.txn, body, caller)
      let failure: MVCCError? = body.withUnsafeBytes { body in
        do throws(MVCCError) {
          if let transaction = try? Transaction(parsing: body) {
            let counts = try store.readTransaction(view, transaction, term: term, .apart(goesOn), into: &out)
            self.status.longReadOperations.add(counts)
          }
          return nil
        } catch {
          return error
        }
      }
      if let failure { throw StatusError(failure) }
    }
  }

  /// Judges a compaction as far as that needs no store, which is not at all, and proposes it.
  package func compact(
    _ body: UnsafeRawBufferPointer, reply: ReplyAddress, by caller: Caller? = nil
  ) throws(StatusError) {
    do { _ = try CompactionRequest(body) } catch { throw malformed("CompactionRequest", error) }
    _ = try admit(0, reply: reply)
    try propose(.compact, body, reply, by: caller)
  }

  /// Reads some bytes of a snapshot of the store; `body` is the request message. The answer comes through the reply
  /// sink.
  package func snapshot(_ body: UnsafeRawBufferPointer, reply: ReplyAddress) throws(StatusError) {
    try snapshots.read(body, reply: reply)
  }

  /// Reads the next bytes of a snapshot in etcd's form: the file, and behind it zeros up to a multiple of 512 and the
  /// SHA-256 of all that. Its parts are asked for in order.
  package func sealedSnapshot(_ request: SnapshotRequest, reply: ReplyAddress) throws(StatusError) {
    try snapshots.read(request, isSealed: true, reply: reply)
  }

  /// Nobody wants the rest of a snapshot that was asked for, or would have been next.
  package func finishSnapshot(_ request: SnapshotRequest) {
    guard request.snapshotID != 0 else { return }
    snapshots.letGo(request)
  }

  /// Gives free space back to the file system. The answer, which is empty as etcd's, comes through the reply sink.
  package func defragment(reply: ReplyAddress) throws(StatusError) { try shrink.ask(reply: reply) }

  /// The size is judged last, as in etcd: who sends what is wrong besides hears of that.
  func propose(
    _ tag: CommandTag, _ body: UnsafeRawBufferPointer, _ reply: ReplyAddress?, claim: Int = 0, by caller: Caller? = nil,
    wakes: Bool = true
  ) throws(StatusError) {
    do throws(StatusError) {
      guard Command.headSize + body.count <= requestLimit else { throw StatusError.requestTooLarge }
      try consensus.propose(tag, body, by: Proposer(caller), reply: reply, claim: claim, wakes: wakes)
    } catch {
      quota.release(claim)
      throw error
    }
  }

  @inline(never)
  package func malformed(_ message: String, _ error: ProtoError) -> StatusError {
    StatusError(.invalidArgument, "needletail: malformed \(message): \(error)")
  }
}
