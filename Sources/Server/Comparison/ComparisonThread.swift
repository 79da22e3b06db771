// Compares what members hold, by etcd's flags: at a start, now and then, and behind compactions. All are asked for the hash of their data
// at one revision; a member whose data differs gets the CORRUPT alarm, which refuses writes until somebody has looked.
import Logging
import NeedletailBackend
import NeedletailMVCC
import NeedletailMember
import NeedletailMessages
import NeedletailServices
import NeedletailThreads

package struct ComparisonOptions: Sendable {
  /// Before anybody is served.
  package var atStart = false
  /// How often the leader compares; 0: never.
  package var interval_ms: UInt64 = 0
  /// Whether it looks for compactions to compare at, and how often. What a compaction leaves is the least there is to read.
  package var atCompactions = false
  package var compactions_ms: UInt64 = 60_000

  package init() {}
}

/// Sendable: the worker is made for it; the rest belongs to the thread.
package final class ComparisonThread: Service, @unchecked Sendable {
  private static let patience_ns: UInt64 = 8_000_000_000
  /// For a member that can't be reached.
  private static let connecting_ns: UInt64 = 2_000_000_000

  private let store: Store
  private let status: NodeStatus
  private let consensus: MemberInbox
  private let options: ComparisonOptions
  private let logger: Logger
  private let worker: Worker<Replies.Response>
  private var lastNumber: UInt32 = 0
  /// The last compaction at which all had the same.
  private var comparedCompaction: Int64 = -1
  private let first = Monitor()
  /// Under the monitor's lock: whether the comparison at the start is over, and who had other data.
  private var firstFound: [UInt64]?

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

  /// Waits for the comparison at the start. Members with other data than this one's.
  package func differentAtStart() -> [UInt64] {
    guard options.atStart else { return [] }
    return first.locked {
      while true {
        if let firstFound { return firstFound }
        first.wait()
      }
    }
  }

  // MARK: The thread

  private func run() {
    let found = options.atStart ? compareAtStart() : []
    first.locked {
      firstFound = found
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

  /// Members with other data. A store that nobody has written to has nothing to compare.
  private func compareAtStart() -> [UInt64] {
    logger.info("starting initial corruption check", metadata: ["local-member-id": "\(hex(id))"])
    guard let own = hash(0), own.header.revision > 1, let comparison = ask(at: own) else { return [] }
    let different = comparison.different
    for member in different {
      logger.error(
        "found different hash values from remote peer",
        metadata: [
          "local-member-id": "\(hex(id))", "remote-peer-id": "\(hex(member))", "revision": "\(own.hashRevision)",
        ])
    }
    if different.isEmpty {
      logger.info(
        "initial corruption checking passed; no corruption",
        metadata: ["number-of-peers-checked": "\(comparison.checkedCount)"])
    }
    return different
  }

  private func compare() {
    guard let own = hash(0), let comparison = ask(at: own) else { return }
    accuse(comparison.accused, "found hash mismatch", own)
    // What others had applied had been agreed on before: a read that the cluster confirms from now on has it.
    guard waitForConfirmation(), isLeading, let latest = state() else { return }
    accuse(comparison.ahead(of: latest), "a member is ahead of its leader", latest)
    logger.info(
      "finished peer corruption check", metadata: ["number-of-peers-checked": "\(comparison.checkedCount)"])
  }

  /// False where no majority says that this member leads.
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
    accuse(comparison.accused, "detected compaction hash mismatch", own)
    // Otherwise some have not come so far: again, later.
    guard comparison.checkedCount == comparison.memberCount - 1 else { return }
    comparedCompaction = own.compactRevision
    logger.info(
      "finished compaction hash check",
      metadata: [
        "number-of-peers-checked": "\(comparison.checkedCount)", "compact-revision": "\(own.compactRevision)",
      ])
  }

  private func hex(_ id: UInt64) -> String { String(id, radix: 16) }

  private func accuse(_ members: [UInt64], _ why: String, _ own: HashResponse) {
    for member in members {
      logger.error(
        "found data inconsistency with peers",
        metadata: ["why": "\(why)", "remote-peer-id": "\(hex(member))", "revision": "\(own.hashRevision)"])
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

  /// This member's at a revision, 0 for the newest.
  private func hash(_ revision: Int64) -> HashResponse? {
    read { (view) throws(MVCCError) in
      let worker = worker
      let found = try store.hashKV(view, revision: revision) { !worker.isStopping }
      return found.map { ComparisonThread.response($0) }
    }
  }

  /// How far this member is, without a hash.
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

  /// What all others say at the revision of this member's hash. Nil where there is nobody else, or the server stops.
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
    while !waiting.isEmpty, monotonicNanoseconds() < begun_ns + Self.patience_ns, canExpectMore(waiting, begun_ns) {
      guard let answers = worker.next(until_ns: monotonicNanoseconds() + 100_000_000) else { return nil }
      for answer in answers {
        guard let member = waiting.removeValue(forKey: answer.number) else { continue }
        if let hash = response(answer, member) { comparison.others.append((member, hash)) }
      }
    }
    for member in waiting.values.sorted() { complain(member, "no response") }
    return comparison
  }

  private func canExpectMore(_ waiting: [UInt32: UInt64], _ begun_ns: UInt64) -> Bool {
    guard monotonicNanoseconds() >= begun_ns + Self.connecting_ns else { return true }
    return status.peers.all.contains { $0.isActive.load(ordering: .relaxed) && waiting.values.contains($0.id) }
  }

  /// A member that is behind, or has compacted more, can't say.
  private func response(_ answer: Replies.Response, _ member: UInt64) -> HashResponse? {
    guard answer.status == 0 else {
      complain(member, String(decoding: answer.body, as: UTF8.self))
      return nil
    }
    return answer.body.withUnsafeBytes { try? HashResponse($0) }
  }

  private func complain(_ member: UInt64, _ why: String) {
    logger.warning(
      "cannot fetch hash from remote peer", metadata: ["remote-peer-id": "\(hex(member))", "why": "\(why)"])
  }
}
