// A log destination, as named in --log-outputs.
import Glibc

package enum LogOutput: Equatable, Sendable {
  case standardError
  case standardOutput
  case file(path: String)

  /// Nil if the destination is not supported.
  package init?(_ word: String) {
    switch word {
    case "default", "stderr": self = .standardError
    case "stdout": self = .standardOutput
    case "", "systemd/journal": return nil
    default: self = .file(path: word)
    }
  }

  /// Files are opened for appending. The descriptor stays open until the process exits. The log contains keys, so other
  /// users may not read a new file.
  package func open() throws(ServerError) -> Int32 {
    switch self {
    case .standardError: return STDERR_FILENO
    case .standardOutput: return STDOUT_FILENO
    case .file(let path):
      let descriptor = Glibc.open(path, O_WRONLY | O_APPEND | O_CREAT | O_CLOEXEC, 0o640)
      guard descriptor >= 0 else { throw .system(operation: "open", path: path, code: errno) }
      return descriptor
    }
  }
}
