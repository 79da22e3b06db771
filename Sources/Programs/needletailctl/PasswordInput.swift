// Reads passwords from a terminal or a pipe.

import Glibc
import NeedletailSystem

enum PasswordInput {
  /// Prompts for a password with echo disabled. If standard input is not a terminal, reads one line from it.
  static func ask(_ question: String) throws(Failure) -> String {
    StandardOutput.write(question)
    StandardOutput.flush()
    let line = EchoSuppression.during { readLine() }
    StandardOutput.write("\n")
    return try text(line ?? [])
  }

  /// Reads a new password. It is typed twice if `isInteractive`, and otherwise is one line of standard input.
  static func promptForNew(of user: String, isInteractive: Bool) throws(Failure) -> String {
    guard isInteractive else {
      // An empty line is an empty password. No line at all suggests that the command that feeds the pipe failed.
      guard let line = readLine() else { throw .arguments("no password on standard input") }
      return try text(line)
    }
    let password = try ask("Password of \(user): ")
    guard !password.isEmpty else { throw .arguments("empty password") }
    guard try ask("Type password of \(user) again for confirmation: ") == password else {
      throw .arguments("given passwords are different")
    }
    return password
  }

  /// Reads a line, which CR or LF ends, or returns nil at end of file. It reads byte by byte, because the rest of the
  /// input may be the value for a put.
  private static func readLine() -> [UInt8]? {
    var line: [UInt8] = []
    while let byte = try? File<SystemError>.standardInput.read(1).first {
      if byte == UInt8(ascii: "\n") || byte == UInt8(ascii: "\r") { return line }
      line.append(byte)
    }
    return line.isEmpty ? nil : line
  }

  /// Requires valid UTF-8. Lossy decoding would map all invalid bytes to one character, and so change passwords.
  static func text(_ bytes: [UInt8]) throws(Failure) -> String {
    guard let text = String(validating: bytes, as: UTF8.self) else {
      throw .arguments("names and passwords must be UTF-8 text")
    }
    return text
  }
}

/// Disables terminal echo, and restores it even if a signal terminates the process.
private enum EchoSuppression {
  /// The original terminal settings. They are written before the signal handler that reads them is installed.
  nonisolated(unsafe) private static var shown = termios()

  static func during<R>(_ body: () -> R) -> R {
    guard tcgetattr(STDIN_FILENO, &shown) == 0 else { return body() }
    var hidden = shown
    hidden.c_lflag &= ~tcflag_t(ECHO)
    let signals = Termination.signals
    let handlers = signals.map { number in
      signal(number) { number in
        tcsetattr(STDIN_FILENO, TCSANOW, &EchoSuppression.shown)
        Termination.exit(on: number)
      }
    }
    tcsetattr(STDIN_FILENO, TCSAFLUSH, &hidden)
    defer {
      tcsetattr(STDIN_FILENO, TCSANOW, &shown)
      for (number, handler) in zip(signals, handlers) { signal(number, handler) }
    }
    return body()
  }
}
