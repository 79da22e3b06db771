// The entry point of `needletail-sim`, the tool for manual correctness checks. The subcommands are in separate files.

import ArgumentParser

struct NeedletailSim: ParsableCommand {
  static let configuration = CommandConfiguration(
    commandName: "needletail-sim",
    abstract: "Test Needletail's consensus: replay Raft scripts, check histories and simulate clusters.",
    subcommands: [
      RaftScriptCommand.self, CheckHistoryCommand.self, RunCommand.self, ReplayCommand.self, ShrinkCommand.self,
      ReplicaCommand.self,
    ])
}

NeedletailSim.main()
