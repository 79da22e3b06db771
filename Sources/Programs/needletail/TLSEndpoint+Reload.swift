// Loads and reloads a TLS endpoint's files, and logs the results for the operator.
import Logging
import NeedletailServer
import NeedletailTLS
import NeedletailSystem

extension TLSEndpoint {
  /// Loads the files at startup, where an unusable file is fatal.
  func load(_ logger: Logger) throws(ServerError) {
    do throws(TLSFileError) { try load() } catch { throw .security(error) }
    if let key = options.key { FileModes.check(privateKey: key.path, logger) }
  }

  /// Logs the files in use. `side` is "client" or "peer".
  func logStart(_ logger: Logger, _ side: String) {
    let options = options
    logger.info(
      "starting with \(side) TLS",
      metadata: [
        "cert": "\(options.certificate?.path ?? "")", "key": "\(options.key?.path ?? "")",
        "trusted-ca": "\(options.trusted?.path ?? "")", "client-cert-auth": "\(options.verifies)",
        "crl-file": "\(options.revoked?.path ?? "")",
      ])
  }

  /// Reloads the files that have changed. `who` names the certificates' use in the log.
  func look(_ logger: Logger, _ who: String) {
    switch look() {
    case nil: break
    case .reloaded: logger.info("reloaded the certificates \(who)")
    case .failed(let error):
      logger.error("failed to reload the certificates: keeping the previous ones", metadata: ["error": "\(error)"])
    }
  }
}

/// Limits logging to ten lines per second, so that a client that is rejected repeatedly cannot flood the log.
final class LogRateLimiter: Sendable {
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
