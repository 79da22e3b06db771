// Parses the arguments, runs the command and returns the exit status.

import CArguments
import Glibc
import NeedletailSystem

enum Program {
  /// The arguments after the program's name, as bytes: keys and values need not be UTF-8.
  static func arguments() -> [[UInt8]] {
    (1..<max(1, nt_argument_count())).compactMap { at in
      nt_argument(at).map { [UInt8](UnsafeRawBufferPointer(start: $0, count: strlen($0))) }
    }
  }

  /// Runs the command that the arguments name; returns the exit status.
  static func run(_ arguments: [[UInt8]]) -> Int32 {
    do {
      let (command, rest) = try Command.find(arguments) ?? (.root, arguments)
      let line = try command.parse(rest)
      Secrets.hide(line, of: command)
      if line.isOn(.help), !command.words.isEmpty {
        StandardOutput.write(Help.text(for: command))
      } else {
        try command.run(line)
      }
      return StandardOutput.flush() ? 0 : ExitStatus.io
    } catch {
      StandardOutput.flush()
      report(error)
      return error.status
    }
  }

  private static func report(_ failure: Failure) {
    switch failure {
    case .usage(let why, let command):
      let name = (["needletailctl"] + command.words).joined(separator: " ")
      printError("Error: \(why)\nRun '\(name) --help' for usage.")
    case .message(let why, _): printError("Error: \(why)")
    case .reported: break
    }
  }
}
