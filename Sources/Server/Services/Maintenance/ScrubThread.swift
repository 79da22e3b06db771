// The scrub thread reads the database file from disk at a limited rate and verifies it (see `Scrubber`). Corrupt pages
// are logged and counted, and the server reports itself unhealthy until it is restored.
import Glibc
import Logging
import NeedletailBackend
import NeedletailMember
import NeedletailSystem
import Synchronization

package struct ScrubOptions: Sendable {
  /// The maximum read rate in MiB/s. 0 disables the scrub.
  package var rate_mib = 8
  /// The delay from startup to the first pass. `interval_ms` is the minimum time between the starts of two passes.
  package var delay_ms = 10_000
  package var interval_ms = 3_600_000

  package init() {}
}

/// Sendable: all mutable state belongs to the thread.
package final class ScrubThread: WorkerService, @unchecked Sendable {
  private let database: Database
  private let figures: ScrubMetrics
  private let options: ScrubOptions
  private let logger: Logger
  private let reporter: CorruptionReporter
  let worker = Worker<Never>("scrub", niceness: 15)
  private static let retry_ns: UInt64 = 500_000_000

  package init(_ database: Database, figures: ScrubMetrics, options: ScrubOptions, logger: Logger) {
    self.database = database
    self.figures = figures
    self.options = options
    self.logger = logger
    reporter = CorruptionReporter(database, figures: figures, logger: logger)
  }

  package func start() throws(ThreadError) {
    if options.rate_mib > 0 { try worker.start { self.run() } }
  }

  func run() {
    guard let scrubber = open() else { return }
    // Yield the CPU within a step. Reads from memory never block, so a reactor on the same CPU would otherwise wait for
    // the whole step.
    scrubber.pause = { usleep(1) }
    if !scrubber.isDirect {
      logger.notice("the file system does not support O_DIRECT: the scrub may read cached pages instead of the disk")
    }
    guard worker.pause(ns: UInt64(options.delay_ms) * 1_000_000) else { return }
    while pass(scrubber) {}
  }

  /// Nil when the server stops. Retries after an error, because a shortage of file descriptors may be temporary.
  private func open() -> Scrubber? {
    while true {
      do { return try Scrubber(database) } catch {
        logger.error("the database cannot be scrubbed; trying again in a minute", metadata: ["why": "\(error)"])
      }
      guard worker.pause(ns: 60_000_000_000) else { return nil }
    }
  }

  /// Scans the whole file once. False when the server stops.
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

  /// Verifies deferred pages until the next pass is due. Pages that still await a checkpoint stay deferred until after
  /// that pass.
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
    for damage in step.damage {
      reporter.report(page: damage.page, of: damage.place, damage.error ?? damage.reason.rawValue)
    }
    let due_ns = step.bytes * 1_000_000_000 / (UInt64(options.rate_mib) << 20)
    return worker.pause(ns: due_ns - min(due_ns, monotonicNanoseconds() - begun_ns))
  }
}
