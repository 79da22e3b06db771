// `needletail-sim check-history FILE…`: checks recorded histories for linearizability.

import ArgumentParser
import NeedletailChecker

struct CheckHistoryCommand: ParsableCommand {
  static let configuration = CommandConfiguration(
    commandName: "check-history",
    abstract: "Check recorded histories of concurrent clients for linearizability.",
    discussion: """
      Prints one line per file: its name, then `linearizable`, `not-linearizable` or `unknown`. The format is detected \
      from the content: a Jepsen register log, a key-value log or a Needletail history (Tests/Simulation/checker.md).

      `unknown` is not a pass. It means that the search reached a limit or that the file is not a valid history. \
      Parse errors go to standard error, and --explain reports which limit was reached.

      Exit status: 0 if all files are linearizable, 1 if one is not or reached a limit, 2 if a file is invalid.
      """)

  @Argument(help: "History files.")
  var files: [String]

  @Option(help: "Time limit per file, in seconds.")
  var seconds = 60.0

  @Option(name: .customLong("memory-mib"), help: "Memory limit per file, in MiB.")
  var memory_mib = 1024

  @Flag(help: "Report on standard error which response cannot be linearized, or which limit was reached.")
  var explain = false

  func validate() throws {
    guard seconds > 0, seconds < 1e9 else { throw ValidationError("--seconds must be more than 0") }
    guard memory_mib > 0, memory_mib <= 1 << 20 else { throw ValidationError("--memory-mib must be 1 to 1048576") }
  }

  func run() throws {
    var status: Int32 = 0
    for file in files { status = max(status, check(file)) }
    if status != 0 { throw ExitCode(status) }
  }

  private func check(_ file: String) -> Int32 {
    do {
      let limits = Limits(seconds: seconds, bytes: memory_mib << 20)
      let verdict = try HistoryChecker.check(try HistoryFile.read(file), limits)
      print(file, verdict.word)
      if explain, let reason = verdict.reason { complain("\(file)\(reason)") }
      return verdict == .linearizable ? 0 : 1
    } catch {
      print(file, "unknown")
      complain(error.line == 0 ? "\(file): \(error.reason)" : "\(file):\(error.line): \(error.reason)")
      return 2
    }
  }
}

extension Verdict {
  /// The explanation that --explain appends to the file name.
  fileprivate var reason: String? {
    switch self {
    case .linearizable: nil
    case .notLinearizable(let refutation):
      ":\(refutation.responseLine): no linearization explains this response (the call is on line \(refutation.callLine))"
    case .unknown(.time): ": no verdict within the time limit; raise --seconds"
    case .unknown(.memory): ": no verdict within the memory limit; raise --memory-mib"
    }
  }
}
