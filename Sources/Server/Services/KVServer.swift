// Handlers of the KV service, for all frontends. Reads run on the calling thread, on a view that the caller has pinned.
// Writes are validated as far as possible without the store, and then proposed.
import NeedletailBackend
import NeedletailMVCC
import NeedletailMember
import NeedletailMessages
import NeedletailSystem

package struct ServiceOptions: Sendable {
  package var member = MemberOptions()
  package var users = UserOptions()
  package var snapshots = SnapshotOptions()
  package var leases = LeaseOptions()
  /// In bytes.
  package var requestLimit = 0
  package var txnOperationsMax = 0
  package var reactors = 1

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
  let deletions: DeletionGate
  /// Any client can send logins, so their hashes yield to the reactors.
  let logins: PasswordThreads
  /// Only root can set a password. A thread cannot raise its priority again, so these hashes have their own threads.
  let passwords: PasswordThreads
  let recipes: RecipeThread
  let watch: WatchHub
  /// Nil if the v2 API is disabled.
  package let v2: V2Service?
  private let shrink: ShrinkThread
  let member: MemberOptions
  let users: UserOptions
  let leases: LeaseOptions
  private let requestLimit: Int
  private let txnOperationsMax: Int
  /// As in etcd, `txnOperationsMax` limits the longest lists along one path through nested transactions. The lists of
  /// all branches together could still fill a request, so their parts are limited to this multiple of it.
  static var partsPerOperation: Int { 64 }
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
    hashes = HashService(store, inbox: context.inbox, sink: sink)
    reads = LongReads(store, threads: options.reactors, sink: sink)
    deletions = DeletionGate(context, requestLimit: requestLimit)
    logins = PasswordThreads("logins", niceness: 5, sink: sink)
    passwords = PasswordThreads("passwords", niceness: 0, sink: sink)
    recipes = RecipeThread(sink: sink, latch: context.latch, logger: context.logger)
    status.tokens.setIdleTime(seconds: users.tokenTTL)
  }

  private var threads: [any Service] { [snapshots, hashes, reads, deletions, logins, passwords] }

  package func start() throws(ThreadError) {
    for thread in threads { try thread.start() }
    try recipes.start(self)
  }

  package func stop() {
    recipes.stop()
    for thread in threads { thread.stop() }
  }

  /// The first step of shutdown. Fails the calls that could wait for other clients forever, while the reactors can
  /// still respond.
  package func endWaitingCalls() { recipes.endWaiting() }

  /// A reader slot for one thread; the caller frees it.
  package func makeReader() throws(DatabaseError) -> ReaderHandle { try store.database.makeReader() }

  package enum RangeOutcome: Sendable {
    /// The output holds the response message.
    case appended
    /// The response is too large to build at once. Discard the output and use `rangeStream`.
    case tooLarge
    /// The same for a scan that is too long. Its response may be small.
    case tooLong
  }

  /// Serves a RangeRequest from the view and appends the response message. On a single member, linearizable and
  /// serializable reads are the same: responses follow publication, so a view contains every write acknowledged before
  /// it was pinned.
  ///
  /// `cuts` holds the frame boundaries, for callers that build the response directly in the send buffer. `atOnce`
  /// lowers the limit on the bytes that are built at once.
  package func range(
    _ view: SnapshotView, _ body: UnsafeRawBufferPointer, cuts: UnsafeMutablePointer<FrameCuts>? = nil,
    atOnce: Int = .max, into out: inout OutBuffer
  ) throws(StatusError) -> RangeOutcome {
    let request = try rangeRequest(body)
    guard var query = RangeQuery(request) else { throw invalid(request) }
    query.cuts = cuts
    query.atOnce = atOnce
    query.prefersStream = true
    query.term = status.headerTerm(of: view)
    do { try store.range(view, query, into: &out) } catch { return try outcome(of: error) }
    return .appended
  }

  /// Looks up the records of several plain gets together: see `Store.find`. Defined here, because a caller in another
  /// module would retain the store.
  package func find(
    _ view: SnapshotView, _ keys: UnsafeBufferPointer<UnsafeRawBufferPointer>,
    into records: UnsafeMutablePointer<UnsafeRawBufferPointer?>
  ) -> Bool { store.find(view, keys, into: records) }

  package func find(_ view: SnapshotView, _ key: UnsafeRawBufferPointer, into record: inout UnsafeRawBufferPointer?)
    -> Bool
  {
    store.find(view, key, into: &record)
  }

  /// See `Store.appendStart`.
  package func appendStart(
    _ key: UnsafeRawBufferPointer, _ record: UnsafeRawBufferPointer, revision: UInt64, storedTerm: UInt64,
    into out: inout OutBuffer
  ) throws(StatusError) -> UnsafeRawBufferPointer {
    let term = status.headerTerm(stored: storedTerm, revision: revision)
    do { return try store.appendStart(key, record, revision: revision, term: term, to: &out) } catch {
      throw StatusError(error)
    }
  }

  /// Appends the RangeResponse body of a plain get whose record was looked up. `revision` and `storedTerm` are
  /// words of the record's view.
  @inline(__always)
  package func append(
    _ key: UnsafeRawBufferPointer, _ record: UnsafeRawBufferPointer?, revision: UInt64, storedTerm: UInt64,
    into out: inout OutBuffer
  ) throws(StatusError) {
    let term = status.headerTerm(stored: storedTerm, revision: revision)
    do { try store.append(key, record, revision: revision, term: term, to: &out) } catch {
      throw StatusError(error)
    }
  }

  @inline(never)
  private func outcome(of error: MVCCError) throws(StatusError) -> RangeOutcome {
    switch error {
    case .responseTooLarge(let limit) where limit < store.responseLimit: return .tooLarge
    case .scanLimitExceeded: return .tooLong
    default: throw StatusError(error)
    }
  }

  /// Throws unless the range is in key order, which etcd's RangeStream requires.
  package func checkKeyOrder(_ body: UnsafeRawBufferPointer) throws(StatusError) {
    let request = try rangeRequest(body)
    guard let query = RangeQuery(request) else { throw invalid(request) }
    // On this code, clients fall back to Range.
    guard query.target == .key else {
      throw StatusError(.unimplemented, "RangeStream does not support custom sort orders")
    }
  }

  /// Opens a range that is sent in chunks from its own snapshot.
  package func rangeStream(_ body: UnsafeRawBufferPointer, _ form: RangeStream.Form) throws(StatusError) -> RangeStream
  {
    let request = try rangeRequest(body)
    guard let query = RangeQuery(request) else { throw invalid(request) }
    let reader: ReaderHandle
    do { reader = try store.database.makeReader() } catch { throw StatusError.tooManyLargeRanges }
    do { return try RangeStream(store, reader, query, form, term: status.headerTerm(of:)) } catch {
      throw StatusError(error)
    }
  }

  @inline(__always)
  private func rangeRequest(_ body: UnsafeRawBufferPointer) throws(StatusError) -> RangeRequestView {
    do { return try RangeRequestView(body) } catch { throw malformed("RangeRequest", error) }
  }

  @inline(never)
  private func invalid(_ request: RangeRequestView) -> StatusError {
    request.key.isEmpty ? StatusError.emptyKey : StatusError.invalidSortOption
  }

  /// Validates and proposes a put. `body` is the request message. The response goes to the reply sink.
  ///
  /// In all proposals, `caller` is the requesting user. When authentication is enabled, a proposal without a caller is
  /// rejected at apply time. If `wakes` is false, this and other callers' proposals may stall until `wakeConsensus` is
  /// called.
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

  /// Validates and proposes a delete. Without a recent `view`, checking the disk space may take longer.
  package func deleteRange(
    _ body: UnsafeRawBufferPointer, view: SnapshotView? = nil, reply: ReplyAddress, by caller: Caller? = nil
  ) throws(StatusError) {
    let request: DeleteRangeRequestView
    do { request = try DeleteRangeRequestView(body) } catch { throw malformed("DeleteRangeRequest", error) }
    do { try DeleteRangeCommand(request).validate() } catch { throw StatusError(error) }
    _ = try admit(0, reply: reply)
    try propose(.deleteRange, body, reply, deleting: request.rangeEnd.isEmpty ? .keys(1) : .ranges, view, by: caller)
  }

  /// Validates and runs a transaction. For a read-only one, appends the TxnResponse from the view that `pin` returns,
  /// passes the operation counts to `count`, and returns true. Returns false if the transaction was proposed, or if it
  /// reads so much that it moved to a `reads` thread. For `wakes`, see `put`.
  package func txn(
    _ body: UnsafeRawBufferPointer, pin: () -> SnapshotView, reply: ReplyAddress, by caller: Caller? = nil,
    wakes: Bool = true, atOnce: Int = .max, count: (OperationCounts) -> Void = { _ in }, into out: inout OutBuffer
  ) throws(StatusError) -> Bool {
    if let gets = multiGet(body), let reads = read(gets, pin(), bytesMax: atOnce, into: &out) {
      count(OperationCounts(reads: reads))
      return true
    }
    if let write = GuardedWrite(body), txnOperationsMax > 0 {
      try propose(write, body, pin: pin, reply, by: caller, wakes: wakes)
      return false
    }
    let transaction: Transaction
    do {
      transaction = try Transaction(parsing: body, partsMax: partsMax)
    } catch .nestedTooDeeply, .tooManyParts {
      // Nested deeper than any operation limit allows, or too wide for the memory bound.
      throw StatusError(MVCCError.tooManyOperations)
    } catch {
      throw malformed("TxnRequest", error)
    }
    do throws(MVCCError) {
      try transaction.validate(operationsMax: txnOperationsMax, keyLimit: store.keyLimit)
      if transaction.isReadOnly {
        let view = pin()
        let term = status.headerTerm(of: view)
        count(try store.readTransaction(view, transaction, term: term, .inline(bytesMax: atOnce), into: &out))
        return true
      }
    } catch {
      switch error {
      case .scanLimitExceeded, .responseTooLarge:
        try readInBackground([UInt8](body), reply, caller)
        return false
      default: throw StatusError(error)
      }
    }
    let cost = transaction.putCost
    guard try admit(cost, reply: reply) else { return false }
    let deletes = Deletes(transaction.deletions)
    try propose(
      .txn, body, reply, deleting: deletes, deletes == .nothing ? nil : pin(), claim: cost, by: caller, wakes: wakes)
    return false
  }

  /// Its parser accepts only keys far below the limit, so it is valid.
  private func propose(
    _ write: GuardedWrite, _ body: UnsafeRawBufferPointer, pin: () -> SnapshotView, _ reply: ReplyAddress,
    by caller: Caller?, wakes: Bool
  ) throws(StatusError) {
    guard case .put(let command) = write.action else {
      _ = try admit(0, reply: reply)
      return try propose(.txn, body, reply, deleting: .keys(1), pin(), by: caller, wakes: wakes)
    }
    let cost = Transaction.cost(of: command)
    if try admit(cost, reply: reply) { try propose(.txn, body, reply, claim: cost, by: caller, wakes: wakes) }
  }

  /// Returns the number of keys read. Nil if the transaction must take the general path, which also reports all errors.
  private func read(_ gets: MultiGet, _ view: SnapshotView, bytesMax: Int, into out: inout OutBuffer) -> Int? {
    var (holds, compared, rest) = (true, 0, gets.comparisons)
    while let bytes = rest.takeShortField(1) {
      guard let comparison = try? Comparison(parsing: bytes), !comparison.key.isEmpty, comparison.rangeEnd.isEmpty
      else {
        return nil
      }
      guard holds else { continue }
      guard let result = try? store.holds(comparison, view) else { return nil }
      (holds, compared) = (result, compared + 1)
    }
    let branch = holds ? gets.success : gets.failure
    let isRead = store.read(view, branch, holds, term: status.headerTerm(of: view), bytesMax: bytesMax, into: &out)
    return isRead ? compared + branch.count : nil
  }

  /// Parses a transaction whose operations are all plain gets. Nil for any other, or if there are too many gets to look up
  /// inline. Each get counts as two records against `inlineRecords`.
  func multiGet(_ body: UnsafeRawBufferPointer) -> MultiGet? {
    MultiGet(body, countMax: min(txnOperationsMax, store.reads.inlineRecords / 2))
  }

  /// `body` must be a validated, read-only transaction.
  func readInBackground(_ body: [UInt8], _ reply: ReplyAddress, _ caller: Caller?) throws(StatusError) {
    try reads.read(reply, requestBytes: body.count) { [self] attempt, out in
      try authorize(.txn, body, caller)
      let counts = try body.withUnsafeBytes {
        try store.readTransaction(
          attempt.view, Transaction(parsing: $0), term: status.headerTerm(of: attempt.view),
          .apart(bytesMax: attempt.bytesMax, attempt.goesOn), into: &out)
      }
      status.longReadOperations.add(counts)
    }
  }

  /// Proposes a compaction. Its revision cannot be validated without the store.
  package func compact(
    _ body: UnsafeRawBufferPointer, reply: ReplyAddress, by caller: Caller? = nil
  ) throws(StatusError) {
    do { _ = try CompactionRequest(body) } catch { throw malformed("CompactionRequest", error) }
    _ = try admit(0, reply: reply)
    try propose(.compact, body, reply, by: caller)
  }

  /// Reads a chunk of a snapshot of the store. `body` is the request message. The response goes to the reply sink.
  package func snapshot(_ body: UnsafeRawBufferPointer, reply: ReplyAddress, for peer: UInt64? = nil)
    throws(StatusError)
  {
    try snapshots.read(body, reply: reply, for: peer)
  }

  /// Reads the next chunk of a snapshot in etcd's format: the file, zero padding to a multiple of 512 bytes, and the
  /// SHA-256 of both. Chunks must be requested in order.
  package func sealedSnapshot(_ request: SnapshotRequest, reply: ReplyAddress) throws(StatusError) {
    try checkSupported(.snapshot)
    try snapshots.read(request, isSealed: true, reply: reply)
  }

  /// Releases a snapshot whose remainder is not needed. `request` is the last request, or the one that would follow.
  package func finishSnapshot(_ request: SnapshotRequest) {
    guard request.snapshotID != 0 else { return }
    snapshots.letGo(request)
  }

  /// Returns free space to the file system. The response is empty, as in etcd, and goes to the reply sink.
  package func defragment(reply: ReplyAddress) throws(StatusError) { try shrink.ask(reply: reply) }

  /// Queues a proposal, and releases `claim` if that fails. As in etcd, the size is checked last, so any other error in
  /// the request takes precedence. `pages`: the result of `DeletionGate.claimAtOnce`.
  func propose(
    _ tag: CommandTag, _ body: UnsafeRawBufferPointer, _ reply: ReplyAddress?, claim bytes: Int = 0, pages: Int? = 0,
    by caller: Caller? = nil,
    wakes: Bool = true
  ) throws(StatusError) {
    let (claim, isTooLarge) = (Claim(bytes: bytes, pages: pages ?? 0), Command.headSize + body.count > requestLimit)
    if !isTooLarge, let reply, pages == nil || deletions.holdsWrites(of: reply) {
      return try deletions.post(tag, body, reply, claim: claim, by: caller, deletes: pages == nil)
    }
    do throws(StatusError) {
      guard !isTooLarge else { throw StatusError.requestTooLarge }
      try consensus.propose(tag, body, by: Proposer(caller), reply: reply, claim: claim, wakes: wakes)
    } catch {
      quota.release(claim)
      throw error
    }
  }

  /// The same for a request that may delete keys, if they fit on the disk.
  func propose(
    _ tag: CommandTag, _ body: UnsafeRawBufferPointer, _ reply: ReplyAddress, deleting deletes: Deletes,
    _ view: SnapshotView?,
    claim: Int = 0, by caller: Caller?, wakes: Bool = true
  ) throws(StatusError) {
    let pages = deletes == .nothing ? 0 : deletions.claimAtOnce(deletes, view)
    try propose(tag, body, reply, claim: claim, pages: pages, by: caller, wakes: wakes)
  }

  @inline(never)
  package func malformed(_ message: String, _ error: ProtoError) -> StatusError {
    StatusError(.invalidArgument, "needletail: malformed \(message): \(error)")
  }
}
