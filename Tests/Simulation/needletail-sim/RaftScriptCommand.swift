// `needletail-sim raft-script FILE…`: replays scripts in etcd-raft's format and prints the actual output.

import ArgumentParser
import NeedletailRaftScript

struct RaftScriptCommand: ParsableCommand {
  static let configuration = CommandConfiguration(
    commandName: "raft-script",
    abstract: "Replay Raft scripts; print each with the actual output in place of the expected one.")

  @Argument(help: "Script files. The kind (interaction, confchange or quorum) is detected from the content.")
  var files: [String]

  func run() throws {
    for file in files { print(try ScriptReplay(file: file).actual, terminator: "") }
  }
}
