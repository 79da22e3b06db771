// etcd's corruption checks: at startup, periodically, and after compactions. Every member hashes its data at the same
// revision. The leader raises the CORRUPT alarm for a member whose hash differs, and writes are rejected until an
// operator disarms it.
import Logging
import NeedletailBackend
import NeedletailMVCC
import NeedletailMember
import NeedletailMessages
import NeedletailServices
import NeedletailThreads

package struct ComparisonOptions: Sendable {
  /// Whether to compare at startup, before clients are served.
  package var atStart = false
  /// The interval of the leader's periodic check. 0 disables it.
  package var interval_ms: UInt64 = 0
  /// Whether the leader compares at each new compacted revision, and how often it checks for one. A hash at that
  /// revision has the least to read.
  package var atCompactions = false
  package var compactions_ms: UInt64 = 60_000

  package init() {}
}

/// Sendable: the worker is thread-safe. The rest belongs to the thread.
package final class ComparisonThread: Service, @unchecked Sendable {
  private static let patience_ns: UInt64 = 8_000_000_000
  /// How long to wait for members that are not connected.
  private static let connecting_ns: UInt64 = 2_000_000_000

  private let store: Store
  private let status: NodeStatus
  private let consensus: MemberInbox
  private let options: ComparisonOptions
  private let logger: Logger
  private let worker: Worker<Replies.Response>
  private var lastNumber: UInt32 = 0
  /// The last compacted revision at which every member was checked.
  private var comparedCompaction: Int64 = -1
  private let first = Monitor()
  /// The members whose data differed at startup, or nil until that check has finished. Guarded by `first`.
  private var startupMismatches: [UInt64]?

  package init(_ context: ServiceContext, _ options: ComparisonOptions) {
    (store, consensus, status, logger) = (context.store, context.inbox, context.status, context.logger)
    (self.options, worker) = (options, context.sink.comparison)
  }

  private var id: UInt64 { store.identity.memberID }

  package func start() throws(ThreadError) {
    guard options.atStart || options.atCompactions || options.interval_ms > 0 else { return }
    try worker.start { self.run() }
  }

  package func stop() { worker.stop() }

  /// Waits for the startup check, and returns the members whose data differs from this member's.
  package func mismatchesAtStartup() -> [UInt64] {
    guard options.atStart else { return [] }
    return first.locked {
      while true {
        if let startupMismatches { return startupMismatches }
        first.wait()
      }
    }
  }

  // MARK: The thread

  private func run() {
    let found = options.atStart ? compareAtStart() : []
    first.locked {
      startupMismatches = found
      first.signal()
    }
    if options.interval_ms > 0 { logger.info("enabled corruption checking") }
    if options.atCompactions { logger.info("enabled compaction hash checking") }
    var (due_ns, compactionsDue_ns) = (next(options.interval_ms), next(options.compactions_ms))
    while worker.next(until_ns: min(due_ns, compactionsDue_ns)) != nil {
      let now = monotonicNanoseconds()
      if now >= due_ns {
        if isLeading { compare() }
        due_ns = next(options.interval_ms)
      }
      if now >= compactionsDue_ns {
        if options.atCompactions, isLeading { compareCompaction() }
        compactionsDue_ns = options.atCompactions ? next(options.compactions_ms) : .max
      }
    }
  }

  private func next(_ interval_ms: UInt64) -> UInt64 {
    interval_ms == 0 ? .max : monotonicNanoseconds() + interval_ms * 1_000_000
  }

  private var isLeading: Bool { status.leader.load(ordering: .relaxed) == id }

  /// Returns the members whose data differs. A store that was never written has nothing to compare.
  private func compareAtStart() -> [UInt64] {
    logger.info("starting initial corruption check", metadata: ["local-member-id": "\(hex(id))"])
    guard let own = hash(0), own.header.revision > 1, let comparison = ask(at: own) else { return [] }
    let different = comparison.different
    for member in different {
      logger.error(
        "found different hash values from remote peer",
        metadata: [
          "local-member-id": "\(hex(id))", "remote-peer-id": "\(hex(member))", "revision": .number(own.hashRevision),
        ])
    }
    if different.isEmpty {
      logger.info(
        "initial corruption checking passed; no corruption",
        metadata: ["number-of-peers-checked": .number(comparison.checkedCount)])
    }
    return different
  }

  private func compare() {
    guard let own = hash(0), let comparison = ask(at: own) else { return }
    raiseCorruptAlarm(comparison.accused, "found hash mismatch", own)
    // Everything that the peers had applied was committed, so it is visible here after a ReadIndex round.
    guard waitForConfirmation(), isLeading, let latest = state() else { return }
    raiseCorruptAlarm(comparison.ahead(of: latest), "a member is ahead of its leader", latest)
    logger.info(
      "finished peer corruption check", metadata: ["number-of-peers-checked": .number(comparison.checkedCount)])
  }

  /// False if no quorum confirms this member's leadership in time.
  private func waitForConfirmation() -> Bool {
    let ticket = status.reads.join(0)
    if status.reads.want(ticket) { consensus.wake() }
    let deadline_ns = monotonicNanoseconds() + Self.patience_ns
    while status.reads.grantedTicket < ticket {
      guard monotonicNanoseconds() < deadline_ns, worker.pause(ns: 5_000_000) else { return false }
    }
    return true
  }

  private func compareCompaction() {
    guard let state = state(), state.compactRevision > comparedCompaction, let own = hash(state.compactRevision),
      let comparison = ask(at: own)
    else { return }
    raiseCorruptAlarm(comparison.accused, "detected compaction hash mismatch", own)
    // Some members could not be compared yet. Retry later.
    guard comparison.checkedCount == comparison.memberCount - 1 else { return }
    comparedCompaction = own.compactRevision
    logger.info(
      "finished compaction hash check",
      metadata: [
        "number-of-peers-checked": .number(comparison.checkedCount), "compact-revision": .number(own.compactRevision),
      ])
  }

  private func hex(_ id: UInt64) -> String { String(id, radix: 16) }

  private func raiseCorruptAlarm(_ members: [UInt64], _ why: String, _ own: HashResponse) {
    for member in members {
      logger.error(
        "found data inconsistency with peers",
        metadata: ["why": "\(why)", "remote-peer-id": "\(hex(member))", "revision": .number(own.hashRevision)])
      guard !status.alarms.list.contains(Alarm(.corrupt, member: member)) else { continue }
      let alarm = AlarmMember(memberID: member, alarm: Int32(bitPattern: Alarm.Kind.corrupt.rawValue))
      AlarmRequest(.activate, alarm).encoded().withUnsafeBytes { body in
        do throws(StatusError) { try consensus.proposeOwn(.alarm, body) } catch {
          logger.warning("failed to raise the CORRUPT alarm", metadata: ["why": "\(error.message)"])
        }
      }
    }
  }

  // MARK: Hashes

  /// This member's hash at a revision. 0 means the current one.
  private func hash(_ revision: Int64) -> HashResponse? {
    read { (view) throws(MVCCError) in
      let worker = worker
      let found = try store.hashKV(view, revision: revision) { !worker.isStopping }
      return found.map { ComparisonThread.response($0) }
    }
  }

  /// This member's current and compacted revision, without a hash.
  private func state() -> HashResponse? {
    read { (view) throws(MVCCError) in ComparisonThread.response(try store.progress(view)) }
  }

  private static func response(_ found: StoreHash) -> HashResponse {
    var response = HashResponse()
    response.header.revision = Int64(clamping: found.currentRevision)
    response.hash = found.hash
    response.compactRevision = found.wasCompacted ? Int64(clamping: found.compactedRevision) : -1
    response.hashRevision = Int64(clamping: found.revision)
    return response
  }

  private func read(_ body: (SnapshotView) throws(MVCCError) -> HashResponse?) -> HashResponse? {
    guard let reader = try? store.database.makeReader() else { return nil }
    defer { reader.free() }
    let view = reader.pin()
    defer { reader.unpin() }
    do throws(MVCCError) { return try body(view) } catch {
      logger.warning("failed to check hash KV", metadata: ["why": "\(error)"])
      return nil
    }
  }

  /// Collects the other members' hashes at the revision of `own`. Nil if there are no other members or the server
  /// stops.
  private func ask(at own: HashResponse) -> HashComparison? {
    let others = status.members.table.records.map(\.member.id).filter { $0 != id }
    guard !others.isEmpty else { return nil }
    var waiting: [UInt32: UInt64] = [:]
    let body = HashKVRequest(own.hashRevision).encoded()
    for member in others {
      lastNumber &+= 1
      let reply = ReplyAddress(.comparison, method: RPC.hashKV.methodNumber, number: lastNumber)
      guard (try? consensus.submit(.hashKV, body, reply: reply, by: .server, target: member)) != nil else { continue }
      waiting[lastNumber] = member
    }
    var comparison = HashComparison(own: (id, own), others: [], memberCount: others.count + 1)
    let begun_ns = monotonicNanoseconds()
    while !waiting.isEmpty, monotonicNanoseconds() < begun_ns + Self.patience_ns, mayStillRespond(waiting, begun_ns) {
      guard let responses = worker.next(until_ns: monotonicNanoseconds() + 100_000_000) else { return nil }
      for reply in responses {
        guard let member = waiting.removeValue(forKey: reply.number) else { continue }
        if let hash = response(reply, member) { comparison.others.append((member, hash)) }
      }
    }
    for member in waiting.values.sorted() { complain(member, "no response") }
    return comparison
  }

  private func mayStillRespond(_ waiting: [UInt32: UInt64], _ begun_ns: UInt64) -> Bool {
    guard monotonicNanoseconds() >= begun_ns + Self.connecting_ns else { return true }
    return status.peers.all.contains { $0.isActive.load(ordering: .relaxed) && waiting.values.contains($0.id) }
  }

  /// A member that lags, or has compacted the revision, responds with an error.
  private func response(_ reply: Replies.Response, _ member: UInt64) -> HashResponse? {
    guard reply.status == 0 else {
      complain(member, String(decoding: reply.body, as: UTF8.self))
      return nil
    }
    return reply.body.withUnsafeBytes { try? HashResponse($0) }
  }

  private func complain(_ member: UInt64, _ why: String) {
    logger.warning(
      "cannot fetch hash from remote peer", metadata: ["remote-peer-id": "\(hex(member))", "why": "\(why)"])
  }
}
