import ArgumentParser
import BenchReports
import NeedletailCommit

@main
struct Bench: ParsableCommand {
  static let configuration = CommandConfiguration(
    commandName: "needletail-bench", abstract: "Benchmarks Needletail and comparison systems.",
    version: "Git SHA: \(buildCommit())",
    subcommands: [
      MatrixCommand.self, ReportCommand.self, CompareCommand.self, EngineCommand.self, ServerCommand.self,
      MVCCCommand.self, WatchCommand.self, YCSBCommand.self, FloorCommand.self, ReaderCommand.self,
    ])
}
