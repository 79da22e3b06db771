// The end of a member that its cluster wants nothing of any more, told to the main thread as a signal is.
import Glibc
import Logging
import NeedletailThreads

final class ProcessEnding: Sendable {
  static let signal = SIGUSR2

  private let reason = Guarded<String?>(nil)

  /// Any thread; the first reason counts.
  func begin(_ why: String) {
    let isFirst = reason.withLock { reason in
      guard reason == nil else { return false }
      reason = why
      return true
    }
    if isFirst { kill(getpid(), ProcessEnding.signal) }
  }

  /// False where somebody else has sent the signal.
  func hasBegun(_ logger: Logger) -> Bool {
    guard let why = reason.withLock({ $0 }) else { return false }
    logger.error("\(why)")
    logger.error("the data-dir used by this member must be removed")
    return true
  }
}
