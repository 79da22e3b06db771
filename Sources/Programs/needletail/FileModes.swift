// Files and directories that were given to the server, and that other users of the machine can get at.
import Glibc
import Logging

enum FileModes {
  /// Those that the server makes itself are its user's alone.
  static func check(_ configuration: Configuration, _ logger: Logger) {
    for case let path? in [configuration.dataDirectory, configuration.walDirectory] {
      warn("other users have access to the directory; mode 700 is recommended", path, logger)
    }
    if let path = configuration.users.privateKeyPath { check(privateKey: path, logger) }
  }

  static func check(privateKey path: String, _ logger: Logger) {
    warn("other users can read the private key; mode 600 is recommended", path, logger)
  }

  private static func warn(_ message: Logger.Message, _ path: String, _ logger: Logger) {
    var status = stat()
    guard stat(path, &status) == 0, status.st_mode & 0o077 != 0 else { return }
    logger.warning(message, metadata: ["path": "\(path)", "mode": "\(String(status.st_mode & 0o777, radix: 8))"])
  }
}
