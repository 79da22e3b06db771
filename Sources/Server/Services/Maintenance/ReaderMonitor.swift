// Monitors readers that pin an old snapshot. The pages that they hold cannot be reused, so the file grows.
import Logging
import NeedletailBackend
import NeedletailSystem
import Synchronization

/// One thread samples about once a second. Any thread may read the metrics.
///
/// A reader's age counts from the first sample that found it behind the newest snapshot. A reader that is found again
/// with the same snapshot has held it throughout (see `readersHoldingBack`).
package final class ReaderMonitor: @unchecked Sendable {
  package let oldestAge_ms = Atomic<UInt64>(0)
  package let oldestTransaction = Atomic<UInt64>(0)
  package let oldestHeldBytes = Atomic<UInt64>(0)
  package let holdingBack = Atomic<UInt64>(0)

  /// Reader processes number their slots separately from the server's own readers.
  private struct Slot: Hashable {
    let number: Int
    let process: Int32?

    init(_ reader: ReaderReport) { (number, process) = (reader.slot, reader.process) }
  }

  private let logger: Logger?
  private let warningAge_ms: UInt64
  private let sampler = ThreadOwner()
  // The fields below belong to the sampling thread.
  private var since: [Slot: (transaction: UInt64, first_ns: UInt64)] = [:]
  private var nextWarning_ms: UInt64

  package init(logger: Logger? = nil, warningAge_ms: UInt64 = 300_000) {
    self.logger = logger
    self.warningAge_ms = warningAge_ms
    nextWarning_ms = warningAge_ms
  }

  package func sample(_ database: Database, now_ns: UInt64) {
    sampler.assertHere()
    let readers = database.readersHoldingBack
    var next: [Slot: (transaction: UInt64, first_ns: UInt64)] = [:]
    for reader in readers {
      let before = since[Slot(reader)]
      next[Slot(reader)] = before?.transaction == reader.transaction ? before : (reader.transaction, now_ns)
    }
    since = next
    holdingBack.store(UInt64(readers.count), ordering: .relaxed)
    let oldest = readers.first
    let first_ns = oldest.flatMap { next[Slot($0)]?.first_ns } ?? now_ns
    let age_ms = (now_ns - min(now_ns, first_ns)) / 1_000_000
    oldestAge_ms.store(age_ms, ordering: .relaxed)
    oldestTransaction.store(oldest?.transaction ?? 0, ordering: .relaxed)
    oldestHeldBytes.store(oldest?.heldBytes ?? 0, ordering: .relaxed)
    warn(oldest, age_ms)
  }

  /// Warns when the age reaches `warningAge_ms`, and repeats at that interval.
  private func warn(_ oldest: ReaderReport?, _ age_ms: UInt64) {
    guard let oldest, age_ms >= warningAge_ms else {
      nextWarning_ms = warningAge_ms
      return
    }
    guard age_ms >= nextWarning_ms else { return }
    nextWarning_ms = age_ms + warningAge_ms
    var fields: Logger.Metadata = [
      "age_s": .number(age_ms / 1000), "transaction": "\(oldest.transaction)", "held_bytes": .number(oldest.heldBytes),
    ]
    if let process = oldest.process { fields["pid"] = "\(process)" }
    logger?.warning(
      "a long-running reader pins an old snapshot: replaced pages cannot be reused, so the database file grows",
      metadata: fields)
  }
}
