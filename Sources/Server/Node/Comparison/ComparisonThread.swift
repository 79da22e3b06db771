// Runs the default `DivergenceCheck`, and the corruption checks that etcd's flags request: at startup, periodically, and
// after compactions. In those, the leader raises the CORRUPT alarm for a member whose hash differs, and writes are
// rejected until an operator disarms it.
import Logging
import NeedletailMVCC
import NeedletailMember
import NeedletailMessages
import NeedletailServices
import NeedletailSystem

package struct ComparisonOptions: Sendable {
  /// Whether to compare at startup, before clients are served.
  package var atStart = false
  /// The interval of the `DivergenceCheck`. 0 disables it.
  package var interval_ms: UInt64 = 3_600_000
  /// Whether the leader also makes etcd's periodic check at that interval.
  package var raisesAlarm = false
  /// Whether the leader compares at each new compacted revision, and how often it checks for one. A hash at that
  /// revision has the least to read.
  package var atCompactions = false
  package var compactions_ms: UInt64 = 60_000

  package init() {}
}

/// Sendable: the worker is thread-safe. The rest belongs to the thread.
package final class ComparisonThread: Service, @unchecked Sendable {
  private let hashes: HashExchange
  private let divergence: DivergenceCheck
  private let status: NodeStatus
  private let consensus: MemberInbox
  private let options: ComparisonOptions
  private let logger: Logger
  private let worker: Worker<Replies.Response>
  /// The last compacted revision at which every member was checked.
  private var comparedCompaction: Int64 = -1
  private let first = Monitor()
  /// The members whose data differed at startup, or nil until that check has finished. Guarded by `first`.
  private var startupMismatches: [UInt64]?

  package init(_ context: ServiceContext, _ feed: EventFeed, _ options: ComparisonOptions) {
    (hashes, consensus, status, logger) = (HashExchange(context), context.inbox, context.status, context.logger)
    divergence = DivergenceCheck(context, hashes, feed, interval_ms: options.interval_ms)
    (self.options, worker) = (options, context.sink.comparison)
  }

  private var id: UInt64 { hashes.id }

  package func start() throws(ThreadError) {
    // No comparison would ever clear an earlier result.
    if options.interval_ms == 0 { divergence.set(isDiverged: false) }
    guard options.atStart || options.atCompactions || (options.interval_ms > 0 && status.replica == nil) else { return }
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
    let alarms_ms = options.raisesAlarm ? options.interval_ms : 0
    if alarms_ms > 0 { logger.info("enabled corruption checking") }
    if options.atCompactions { logger.info("enabled compaction hash checking") }
    var (due_ns, compactionsDue_ns) = (next(alarms_ms), next(options.compactions_ms))
    var divergenceDue_ns: UInt64 = options.interval_ms > 0 && status.replica == nil ? 0 : .max
    while worker.next(until_ns: min(divergenceDue_ns, due_ns, compactionsDue_ns)) != nil {
      let now = monotonicNanoseconds()
      if now >= divergenceDue_ns { divergenceDue_ns = divergence.run() + monotonicNanoseconds() }
      if now >= due_ns {
        if isLeading { compare() }
        due_ns = next(alarms_ms)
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
    guard let own = hashes.hash(0), own.header.revision > 1, let comparison = ask(at: own) else { return [] }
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
    guard let own = hashes.hash(0), let comparison = ask(at: own) else { return }
    raiseCorruptAlarm(comparison.accused, "found hash mismatch", own)
    guard let latest = hashes.confirmedState(), isLeading else { return }
    raiseCorruptAlarm(comparison.ahead(of: latest), "a member is ahead of its leader", latest)
    logger.info(
      "finished peer corruption check", metadata: ["number-of-peers-checked": .number(comparison.checkedCount)])
  }

  private func compareCompaction() {
    guard let state = hashes.state(), state.compactRevision > comparedCompaction,
      let own = hashes.hash(state.compactRevision), let comparison = ask(at: own)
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

  /// Collects the other members' hashes at the revision of `own`. Nil if there are no other members or the server
  /// stops.
  private func ask(at own: HashResponse) -> HashComparison? {
    let members = hashes.others
    guard !members.isEmpty else { return nil }
    let others = hashes.collect(hashes.request(at: own.hashRevision, of: members)) { member, why in
      logger.warning(
        "cannot fetch hash from remote peer", metadata: ["remote-peer-id": "\(hex(member))", "why": "\(why)"])
    }
    return worker.isStopping ? nil : HashComparison(own: (id, own), others: others, memberCount: members.count + 1)
  }
}
