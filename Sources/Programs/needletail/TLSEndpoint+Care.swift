// An endpoint's files as whoever runs the server hears of them.
import Logging
import NeedletailServer
import NeedletailTLS
import NeedletailThreads

extension TLSEndpoint {
  /// At a start: a file that can't be used ends it.
  func load(_ logger: Logger) throws(ServerError) {
    do throws(TLSFileError) { try load() } catch { throw .security(error) }
    if let key = options.key { FileModes.check(privateKey: key.path, logger) }
  }

  /// Takes over files that have changed. `who` are the certificates for.
  func look(_ logger: Logger, _ who: String) {
    switch look() {
    case nil: break
    case .reloaded: logger.info("reloaded the certificates \(who)")
    case .failed(let error):
      logger.error("failed to reload the certificates: keeping the previous ones", metadata: ["error": "\(error)"])
    }
  }
}

/// Ten lines a second: whoever is refused again and again does not fill the log.
final class LineBudget: Sendable {
  private let state = Guarded((second: UInt64(0), left: 0))

  func take() -> Bool {
    let second = monotonicNanoseconds() / 1_000_000_000
    return state.withLock { state in
      if state.second != second { state = (second, 10) }
      guard state.left > 0 else { return false }
      state.left -= 1
      return true
    }
  }
}
