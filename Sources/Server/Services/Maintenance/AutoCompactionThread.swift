// Automatic compaction in etcd's two modes: retain the history of a period, or a number of revisions.
import Logging
import NeedletailMVCC
import NeedletailMember
import NeedletailMessages
import NeedletailSystem

package struct AutoCompactionOptions: Sendable {
  package enum Mode: Equatable, Sendable {
    case off
    /// Retains this many milliseconds of history.
    case periodic(UInt64)
    /// Retains this many revisions.
    case revision(Int64)
  }

  package var mode = Mode.off
  /// The check interval of revision mode. Five minutes, as in etcd.
  package var revisionInterval_ms: UInt64 = 300_000

  package init() {}
}

/// Decides when to compact, and to which revision. Time is an input.
///
/// Periodic mode follows etcd. It samples the revision ten times per period, and compacts once per period; a period over an hour
/// counts as an hour for both. The target is the newest sample that is at least a whole period old.
package struct CompactionSchedule {
  private static let hour_ms: UInt64 = 3_600_000
  private let options: AutoCompactionOptions
  /// Oldest first.
  private var samples: ArraySlice<(at_ms: UInt64, revision: Int64)> = []
  private var last_ms: UInt64
  private var compacted: Int64 = 0

  package init(_ options: AutoCompactionOptions, now_ms: UInt64) {
    self.options = options
    last_ms = now_ms
  }

  /// The time between two calls of `next`. Nil if automatic compaction is off.
  package var interval_ms: UInt64? {
    switch options.mode {
    case .off: nil
    case .periodic(let period_ms): max(1, min(period_ms, CompactionSchedule.hour_ms) / 10)
    case .revision: options.revisionInterval_ms
    }
  }

  /// The revision to compact to now, or nil.
  package mutating func next(now_ms: UInt64, revision: Int64) -> Int64? {
    switch options.mode {
    case .off: return nil
    case .revision(let kept):
      let wanted = revision - kept
      return wanted > 0 && wanted != compacted ? wanted : nil
    case .periodic(let period_ms):
      samples.append((now_ms, revision))
      guard now_ms - last_ms >= min(period_ms, CompactionSchedule.hour_ms) else { return nil }
      let expired = samples.prefix { now_ms - $0.at_ms >= period_ms }
      guard let wanted = expired.last?.revision else { return nil }
      samples.removeFirst(expired.count)
      last_ms = now_ms
      return wanted > 0 && wanted != compacted ? wanted : nil
    }
  }

  /// Records that the compaction to `revision` was proposed.
  package mutating func proposed(_ revision: Int64) { compacted = revision }
}

package final class AutoCompactionThread: WorkerService {
  private let store: Store
  private let consensus: MemberInbox
  private let status: NodeStatus
  private let options: AutoCompactionOptions
  private let logger: Logger
  let worker = Worker<Never>("compaction")

  package init(
    _ store: Store, consensus: MemberInbox, status: NodeStatus, options: AutoCompactionOptions, logger: Logger
  ) {
    self.status = status
    self.store = store
    self.consensus = consensus
    self.options = options
    self.logger = logger
  }

  package func start() throws(ThreadError) {
    if options.mode != .off { try worker.start { self.run() } }
  }

  func run() {
    var schedule = CompactionSchedule(options, now_ms: monotonicNanoseconds() / 1_000_000)
    guard let interval_ms = schedule.interval_ms else { return }
    // Take a sample now. The first periodic compaction is due after one period, and needs a sample of that age.
    if case .periodic = options.mode, let revision = currentRevision() {
      _ = schedule.next(now_ms: monotonicNanoseconds() / 1_000_000, revision: revision)
    }
    while worker.pause(ns: interval_ms * 1_000_000) {
      guard let revision = currentRevision() else { continue }
      let now_ms = monotonicNanoseconds() / 1_000_000
      guard let wanted = schedule.next(now_ms: now_ms, revision: revision) else { continue }
      // Only the leader proposes. The others still advance their schedules, so that a new leader can continue.
      guard status.leads(store.identity) else {
        schedule.proposed(wanted)
        continue
      }
      if let rejection = propose(wanted) {
        logger.warning("automatic compaction failed", metadata: ["why": "\(rejection)"])
      } else {
        schedule.proposed(wanted)
        logger.info("compacting", metadata: ["revision": .number(wanted), "current": .number(revision)])
      }
    }
  }

  /// Nil if the proposal was queued.
  private func propose(_ revision: Int64) -> StatusError? {
    CompactionRequest(revision).encoded().withUnsafeBytes { body in
      do throws(StatusError) {
        try consensus.proposeOwn(.compact, body)
        return nil
      } catch {
        return error
      }
    }
  }

  private func currentRevision() -> Int64? {
    guard let reader = try? store.database.makeReader() else { return nil }
    defer { reader.free() }
    let view = reader.pin()
    defer { reader.unpin() }
    return Int64(clamping: view.word(StoreWord.revision))
  }
}
