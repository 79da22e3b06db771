// The scrub: reads the database file from disk at a set rate and compares what it finds (see `Scrubber`). Damage is
// logged by page, counted, and makes the server call itself unhealthy until it is restored.
import Glibc
import Logging
import NeedletailBackend
import NeedletailMember
import NeedletailThreads
import Synchronization

package struct ScrubOptions: Sendable {
  /// MiB read a second at most; 0 turns the scrub off.
  package var rate_mib = 8
  /// From a start to the first pass, and from the beginning of one pass to that of the next at the least.
  package var delay_ms = 10_000
  package var interval_ms = 3_600_000

  package init() {}
}

/// Sendable: all that changes belongs to the thread.
package final class ScrubThread: WorkerService, @unchecked Sendable {
  private let database: Database
  private let figures: ScrubFigures
  private let options: ScrubOptions
  private let logger: Logger
  let worker = Worker<Never>("scrub", niceness: 15)
  private var known: Set<UInt32> = []
  /// Pages that are remembered, so that each is logged once: a disk full of damage needs no more.
  private static let knownMax = 10_000
  private static let retry_ns: UInt64 = 500_000_000

  package init(_ database: Database, figures: ScrubFigures, options: ScrubOptions, logger: Logger) {
    self.database = database
    self.figures = figures
    self.options = options
    self.logger = logger
  }

  package func start() throws(ThreadError) {
    if options.rate_mib > 0 { try worker.start { self.run() } }
  }

  func run() {
    guard let scrubber = open() else { return }
    // Reads from memory never block, and a reactor on the same CPU would wait for the whole step.
    scrubber.pause = { usleep(1) }
    if !scrubber.isDirect {
      logger.notice("the file system does not support O_DIRECT: the scrub may read cached pages instead of the disk")
    }
    guard worker.pause(ns: UInt64(options.delay_ms) * 1_000_000) else { return }
    while pass(scrubber) {}
  }

  /// Nil when the server stops. The system may have no descriptor now, and one later.
  private func open() -> Scrubber? {
    while true {
      do { return try Scrubber(database) } catch {
        logger.error("the database cannot be scrubbed; trying again in a minute", metadata: ["why": "\(error)"])
      }
      guard worker.pause(ns: 60_000_000_000) else { return nil }
    }
  }

  /// Looks at everything once; false when the server stops.
  private func pass(_ scrubber: Scrubber) -> Bool {
    let begun = monotonicNanoseconds()
    while true {
      let stepBegun = monotonicNanoseconds()
      let step = scrubber.next()
      guard finish(step, begun_ns: stepBegun) else { return false }
      if step.endsPass { break }
    }
    figures.lastPass_ms.store((monotonicNanoseconds() - begun) / 1_000_000, ordering: .relaxed)
    figures.passes.wrappingAdd(1, ordering: .relaxed)
    return compareDeferred(scrubber, until_ns: begun + UInt64(options.interval_ms) * 1_000_000)
  }

  /// Fills the time until the next pass. Pages that still wait for a checkpoint then are left for after that pass.
  private func compareDeferred(_ scrubber: Scrubber, until_ns: UInt64) -> Bool {
    while true {
      let now_ns = monotonicNanoseconds()
      if let step = scrubber.nextDeferred() {
        guard finish(step, begun_ns: now_ns) else { return false }
        continue
      }
      guard now_ns < until_ns else { return !worker.isStopping }
      guard worker.pause(ns: min(until_ns - now_ns, scrubber.hasDeferred ? Self.retry_ns : .max)) else { return false }
    }
  }

  /// Reports the step, and pauses for as long as the rate requires. False when the server stops.
  private func finish(_ step: Scrubber.Step, begun_ns: UInt64) -> Bool {
    figures.pages.wrappingAdd(step.pages, ordering: .relaxed)
    figures.bytes.wrappingAdd(step.bytes, ordering: .relaxed)
    for damage in step.damage { report(damage) }
    let due_ns = step.bytes * 1_000_000_000 / (UInt64(options.rate_mib) << 20)
    return worker.pause(ns: due_ns - min(due_ns, monotonicNanoseconds() - begun_ns))
  }

  private func report(_ damage: Scrubber.Damage) {
    guard known.count < Self.knownMax, known.insert(damage.page).inserted else { return }
    let what = "page \(damage.page) of \(damage.place): \(damage.error ?? damage.reason.rawValue)"
    figures.noteDamage(what)
    logger.error(
      "the database file is corrupt on disk: restore this member from a snapshot, and replace the disk",
      metadata: ["damage": "\(what)", "path": "\(database.filePath)"])
  }
}
