// Reports the conversion of an old database file, which delays a start, to the log and to the service manager.
import Logging
import NeedletailSystem
import Synchronization

final class ConversionLog: Sendable {
  private static let interval_ns: UInt64 = 5_000_000_000
  /// It must cover the sync of the whole new file, which follows the last report, and the rest of the start.
  private static let extension_s = 600

  private let logger: Logger
  private let manager: ServiceManager?
  private let next_ns = Atomic<UInt64>(0)

  init(_ logger: Logger) { (self.logger, manager) = (logger, ServiceManager(logger)) }

  /// Reports the beginning, the end, and otherwise once in each interval.
  func report(entries: UInt64, of total: UInt64) {
    let now_ns = monotonicNanoseconds()
    guard entries == total || now_ns >= next_ns.load(ordering: .relaxed) else { return }
    next_ns.store(now_ns + Self.interval_ns, ordering: .relaxed)
    logger.info(
      "converting the database file to the current format",
      metadata: ["entries": .number(entries), "total": .number(total)])
    manager?.extendTimeout(seconds: Self.extension_s)
  }
}
