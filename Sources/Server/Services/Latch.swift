// Records the first unrecoverable failure. It is logged once and stops the process.
import Glibc
import Logging
import NeedletailSystem

/// Sendable: the reason is guarded by the monitor.
package final class Latch: @unchecked Sendable {
  private let logger: Logger
  private let onFailure: @Sendable (String) -> Void
  private let monitor = Monitor()
  private var reason: String?

  /// `onFailure` is called once, on the thread that failed, and need not return.
  package init(_ logger: Logger, onFailure: @escaping @Sendable (String) -> Void) {
    self.logger = logger
    self.onFailure = onFailure
  }

  /// Nil until a failure occurs.
  package var failure: String? { monitor.locked { reason } }

  package func fail(_ reason: String) {
    let isFirst = monitor.locked {
      guard self.reason == nil else { return false }
      self.reason = reason
      return true
    }
    guard isFirst else { return }
    logger.critical("stopping after a failure: \(reason)")
    onFailure(reason)
  }
}
