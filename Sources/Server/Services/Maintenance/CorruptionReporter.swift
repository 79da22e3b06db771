// Reports corruption that background work has found: in the log, in a metric and in the health check.
import Logging
import NeedletailBackend
import NeedletailMember

package struct CorruptionReporter: Sendable {
  private let path: String
  private let figures: ScrubMetrics
  private let logger: Logger

  package init(_ database: Database, figures: ScrubMetrics, logger: Logger) {
    (path, self.figures, self.logger) = (database.filePath, figures, logger)
  }

  /// Reports each page once, whichever thread finds it. `page` is nil for a malformed record, whose page is unknown.
  package func report(page: UInt32?, of place: String, _ why: String) {
    let subject = page.map { "page \($0)" } ?? "a page"
    let what = "\(subject) of \(place): \(why)"
    guard figures.recordCorruption(page: page, what) else { return }
    logger.error(
      "the database file is corrupt on disk, so check the disk. In a cluster, stop this member, move member/db out of its data directory, and start it: it fetches a copy from another member. Restore a single member from a snapshot",
      metadata: ["damage": "\(what)", "path": "\(path)"])
  }
}
