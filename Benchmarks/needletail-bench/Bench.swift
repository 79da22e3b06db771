import ArgumentParser
import BenchDrivers
import BenchReports
import CArguments
import Glibc
import NeedletailCommit
import NeedletailSystem

@main
struct Bench: ParsableCommand {
  static let configuration = CommandConfiguration(
    commandName: "needletail-bench", abstract: "Benchmarks Needletail and comparison systems.",
    version: "Git SHA: \(buildCommit())",
    subcommands: [
      MatrixCommand.self, ReportCommand.self, CompareCommand.self, EngineCommand.self, ServerCommand.self,
      MVCCCommand.self, WatchCommand.self, YCSBCommand.self, FloorCommand.self, ReaderCommand.self,
    ])

  static func main() {
    raiseOpenFileLimit()
    do {
      hidePassword()
      let arguments = try RewrittenArguments(Array(CommandLine.arguments.dropFirst()))
      for warning in arguments.warnings { printError("warning: " + warning) }
      main(arguments.words)
    } catch { exit(withError: ValidationError("\(error)")) }
  }

  /// Any local user can read the arguments with `ps`. `CommandLine` keeps the copy that it has made by then.
  private static func hidePassword() {
    for (at, (word, kept)) in zip(CommandLine.arguments, argumentsWithoutPassword).enumerated() where word != kept {
      nt_hide_argument(Int32(at), Int32(kept.utf8.count + 1))
    }
  }

  /// The usual soft limit of 1,024 is below the connections that a load may have. Servers inherit the new limit.
  private static func raiseOpenFileLimit() {
    var limit = rlimit()
    let resource = __rlimit_resource_t(RLIMIT_NOFILE.rawValue)
    guard getrlimit(resource, &limit) == 0 else { return }
    // A container may allow a billion, and some programs loop over every possible descriptor.
    limit.rlim_cur = max(limit.rlim_cur, min(limit.rlim_max, 1 << 16))
    setrlimit(resource, &limit)
  }
}
