// Rejects a deletion that does not fit on this member's disk, before it is logged. A logged entry cannot be skipped, so it
// would stall all later ones, including the compaction that makes room.
//
// While the disk has room for the worst case, a deletion passes at once. Otherwise the `deletions` thread scans its keys.
// Later writes of the same connection wait behind it, because they must not overtake it.
import Glibc
import NeedletailBackend
import NeedletailMVCC
import NeedletailMember
import NeedletailMessages
import NeedletailSystem
import Synchronization

/// What a request may delete.
enum Deletes: Equatable {
  case nothing
  case keys(Int)
  case ranges

  init(_ deletions: some Collection<DeleteRangeCommand>) {
    self = deletions.isEmpty ? .nothing : deletions.allSatisfy(\.rangeEnd.isEmpty) ? .keys(deletions.count) : .ranges
  }
}

package final class DeletionGate: Service {
  /// The limits on waiting writes, across all clients.
  static var waitingMax: (count: Int, bytes: Int) { (8_192, 64 << 20) }

  /// A waiting write. It keeps its place and its claim until it is released, even if `LongCalls` drops it.
  final class Write: Sendable {
    fileprivate let gate: DeletionGate
    fileprivate let request: (tag: CommandTag, body: [UInt8], caller: Caller?, deletes: Bool)
    fileprivate let connection: CallID.Connection
    fileprivate let claim: Guarded<Claim>
    fileprivate let since_ns = monotonicNanoseconds()

    fileprivate init(
      _ gate: DeletionGate, _ request: (CommandTag, [UInt8], Caller?, Bool), _ reply: ReplyAddress, _ claim: Claim
    ) {
      (self.gate, self.request, connection, self.claim) = (gate, request, CallID(reply).connection, Guarded(claim))
      gate.count(1, bytes: self.request.body.count, of: connection)
    }

    deinit {
      gate.context.quota.release(claim.withLock { $0 })
      gate.count(-1, bytes: request.body.count, of: connection)
    }
  }

  private let context: ServiceContext
  private let keyPagesMax: Int
  let calls: LongCalls<Write>
  private let waiting = Guarded<[CallID.Connection: Int]>([:])
  /// Not 0 while any write waits.
  private let waitingBytes = Atomic<Int>(0)
  private let attainableSize = Atomic<UInt64>(0)
  private let sampleDue_ns = Atomic<UInt64>(0)

  init(_ context: ServiceContext, requestLimit: Int) {
    (self.context, keyPagesMax) = (context, context.store.pagesToDeleteOne(bytes: requestLimit))
    calls = LongCalls("deletions", niceness: 0, LongCallLimits(places: Self.waitingMax.count), sink: context.sink)
  }

  /// A replica's upstream checks its deletions.
  package func start() throws(ThreadError) {
    if !context.store.isReplica {
      try calls.start { (call) throws(StatusError) in
        try self.serve(call.job, call.reply, call.goesOn)
        return .done
      }
    }
  }

  package func stop() { calls.stop() }

  // MARK: Any thread; never blocks

  /// The pages claimed for a deletion that is sure to fit. Nil if it needs a scan.
  func claimAtOnce(_ deletes: Deletes, _ view: SnapshotView?) -> Int? {
    guard !context.store.isReplica else { return 0 }
    let (database, now_ns) = (context.store.database, monotonicNanoseconds())
    if now_ns >= sampleDue_ns.load(ordering: .acquiring) {
      attainableSize.store(database.attainableSize(), ordering: .relaxed)
      sampleDue_ns.store(now_ns + 1_000_000, ordering: .releasing)
    }
    let growth = database.room(attainableSize: attainableSize.load(ordering: .relaxed)).growth
    if let view, context.store.pagesToDeleteAll(view) <= growth { return 0 }
    // These claims are far too high, so they leave half of the room to the deletions that are scanned.
    guard case .keys(let count) = deletes, context.quota.claim(pages: count * keyPagesMax, of: growth / 2) else {
      return nil
    }
    return count * keyPagesMax
  }

  /// Whether an earlier write of the connection is waiting.
  @inline(__always) func holdsWrites(of reply: ReplyAddress) -> Bool {
    _slowPath(waitingBytes.load(ordering: .acquiring) != 0) && waiting.withLock { $0[CallID(reply).connection] != nil }
  }

  /// Queues a validated write, and scans it first if it `deletes`. Takes over the claim, even if it throws.
  @inline(never) func post(
    _ tag: CommandTag, _ body: UnsafeRawBufferPointer, _ reply: ReplyAddress, claim: Claim, by caller: Caller?,
    deletes: Bool
  ) throws(StatusError) {
    let isFull = waitingBytes.load(ordering: .relaxed) >= Self.waitingMax.bytes
    let write = Write(self, (tag, isFull ? [] : Array(body), caller, deletes), reply, claim)
    guard !isFull else { throw .tooManyRequests }
    try calls.post(write, reply)
  }

  private func count(_ change: Int, bytes: Int, of connection: CallID.Connection) {
    waiting.withLock { counts in
      let count = counts[connection, default: 0] + change
      counts[connection] = count == 0 ? nil : count
    }
    waitingBytes.wrappingAdd(change * (Command.headSize + bytes), ordering: .releasing)
  }

  // MARK: The thread

  private func serve(_ write: Write, _ reply: ReplyAddress, _ goesOn: @escaping ContinuationCheck) throws(StatusError) {
    guard monotonicNanoseconds() - write.since_ns < context.status.requestTimeout_ns else { throw .timedOut }
    let (tag, body, caller, deletes) = write.request
    try body.withUnsafeBufferPointer { (buffer) throws(StatusError) in
      let body = UnsafeRawBufferPointer(buffer)
      if deletes {
        let pages = try claimPages(tag, body, caller, goesOn)
        write.claim.withLock { $0.pages += pages }
      }
      try context.inbox.propose(tag, body, by: Proposer(caller), reply: reply, claim: write.claim.withLock { $0 })
      write.claim.withLock { $0 = Claim() }
    }
  }

  private func claimPages(
    _ tag: CommandTag, _ body: UnsafeRawBufferPointer, _ caller: Caller?, _ goesOn: @escaping ContinuationCheck
  ) throws(StatusError)
    -> Int
  {
    let isAlone = context.quota.claimedPages == 0
    var fit = try scan(tag, body, goesOn)
    if fit.pages == nil, awaitEarlierDeletions(goesOn), try freeReplacedPages() || !isAlone {
      fit = try scan(tag, body, goesOn)
    }
    if let pages = fit.pages, context.quota.claim(pages: pages, of: .max) { return pages }
    if fit == .nothing { context.inbox.requestSpace() }
    throw StatusError(fit, of: tag) { mayRead($0, caller) }
  }

  private func mayRead(_ key: [UInt8], _ caller: Caller?) -> Bool {
    guard context.status.users.isEnabled.load(ordering: .acquiring) else { return true }
    var rights = PermissionCache(context.status.users.table)
    guard let caller, let standing = try? rights.standing(of: caller) else { return false }
    let one = UnsafeRawBufferPointer(start: nil, count: 0)
    return key.withUnsafeBytes { (try? RequestAuthorizer(standing, .later).read($0, one)) != nil }
  }

  /// They usually take less than they have claimed. False if they are stuck.
  private func awaitEarlierDeletions(_ goesOn: ContinuationCheck) -> Bool {
    for _ in 0..<1_000 {
      guard context.quota.claimedPages > 0 else { return true }
      guard goesOn(), !context.status.isApplyStalled.load(ordering: .relaxed) else { break }
      usleep(1_000)
    }
    return false
  }

  private func freeReplacedPages() throws(StatusError) -> Bool {
    guard !context.status.isStopping.load(ordering: .relaxed) else { throw .stopped }
    do { return try context.store.database.freeReplacedPages() } catch .noSpace { return false } catch {
      context.latch.fail("checkpoint: \(error)")
      throw .stopped
    }
  }

  private func scan(_ tag: CommandTag, _ body: UnsafeRawBufferPointer, _ goesOn: @escaping ContinuationCheck)
    throws(StatusError) -> DeletionFit
  {
    // The claims come first, because a commit releases its own after it has taken the pages.
    let (store, database, claimed) = (context.store, context.store.database, context.quota.claimedPages)
    let space = DeletionSpace(
      database.room(attainableSize: database.attainableSize()), claimed: claimed, freeRuns: database.freeRuns)
    do {
      let reader = try database.makeReader()
      defer { reader.free() }
      let view = reader.pin()
      if database.expectsMisses { view.expectMisses() }
      guard tag != .leaseRevoke else {
        return try store.fit(ofRevoking: LeaseRequest(body).id, in: space, view, goesOn: goesOn)
      }
      let deletions =
        tag == .txn ? try Transaction(parsing: body).deletions : [DeleteRangeCommand(try DeleteRangeRequestView(body))]
      return try store.fit(of: deletions, in: space, view, goesOn: goesOn)
    } catch {
      throw StatusError(MVCCError(error, context: "measuring a deletion"))
    }
  }
}
