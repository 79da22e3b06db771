// Warns about configured files and directories that other local users can access.
import Glibc
import Logging

enum FileModes {
  /// Only existing paths can be too permissive: the server creates its own with access for the owner only.
  static func check(_ configuration: Configuration, _ logger: Logger) {
    // With --local-reads-group, a replica lets that group pass through its directory.
    let allowed: mode_t = configuration.replica == nil ? 0o700 : 0o710
    for case let path? in [configuration.dataDirectory, configuration.walDirectory] {
      warn("other users have access to the directory; mode 700 is recommended", path, allowed: allowed, logger)
    }
    if let path = configuration.users.privateKeyPath { check(privateKey: path, logger) }
  }

  static func check(privateKey path: String, _ logger: Logger) {
    // systemd grants access to a credential with an ACL, whose mask looks like a permission for the group.
    if let directory = getenv("CREDENTIALS_DIRECTORY"), path.hasPrefix(String(cString: directory) + "/") { return }
    warn("other users can read the private key; mode 600 is recommended", path, logger)
  }

  private static func warn(_ message: Logger.Message, _ path: String, allowed: mode_t = 0o700, _ logger: Logger) {
    var status = stat()
    guard stat(path, &status) == 0, status.st_mode & 0o777 & ~allowed != 0 else { return }
    logger.warning(message, metadata: ["path": "\(path)", "mode": "\(String(status.st_mode & 0o777, radix: 8))"])
  }
}
