import Foundation
import TestSupport
import Testing

@testable import NeedletailRaftScript

/// Replays every etcd-raft script that is found, including scripts added later.
@Suite struct ConformanceTests {
  static let scripts = ["interaction", "confchange", "quorum"].flatMap { kind in
    ["etcd-raft/\(kind)", kind].flatMap { Vectors.files($0, ".txt") }
  }

  @Test(.enabled(if: !scripts.isEmpty, "no scripts in \(Vectors.folders)"))
  func etcdRaftsTestScriptsProduceExactlyTheirExpectedOutput() throws {
    var (commands, verbatim) = (0, 0)
    for path in Self.scripts {
      let replay = try ScriptReplay(file: path)
      let name = (path as NSString).lastPathComponent
      let score = replay.score
      commands += score.commands
      verbatim += score.verbatim
      print(
        "\(name): \(score.commands) commands, structural \(score.structural), verbatim "
          + "\(score.verbatim)")
      #expect(score.commands > 0, "\(name) has no commands")
      #expect(score.structural == score.commands, "\(name) behaves otherwise")
      if score.verbatim == score.commands {
        #expect(try String(contentsOfFile: path, encoding: .utf8) == replay.actual, "\(name)")
      }
    }
    print("conformance: \(Self.scripts.count) scripts, verbatim \(verbatim) of \(commands)")
    #expect(verbatim == commands, "texts differ; needletail-sim raft-script FILE shows where")
  }
}
