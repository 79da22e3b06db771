// Stops a member that its cluster has expelled, by signaling the main thread.
import Glibc
import Logging
import NeedletailSystem

final class ExpulsionSignal: Sendable {
  static let signal = SIGUSR2

  private let reason = Guarded<String?>(nil)

  /// Callable from any thread. Only the first reason is kept.
  func begin(_ why: String) {
    let isFirst = reason.withLock { reason in
      guard reason == nil else { return false }
      reason = why
      return true
    }
    if isFirst { kill(getpid(), ExpulsionSignal.signal) }
  }

  /// Logs the reason and returns true if `begin` was called. Returns false if another process sent the signal.
  func hasBegun(_ logger: Logger) -> Bool {
    guard let why = reason.withLock({ $0 }) else { return false }
    logger.error("\(why)")
    logger.error("the data-dir used by this member must be removed")
    return true
  }
}
