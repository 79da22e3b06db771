// The values of the switches of `needletail db` and `needletail wal`.
import Testing

@testable import NeedletailSubcommands

@Suite struct SubcommandSwitchTests {
  /// The state of each switch of each command, with `suffix` after its name. Nil for a usage error.
  private func states(_ suffix: String) -> Set<Bool?> {
    var states: Set<Bool?> = []
    for command in DatabaseCommand.Group.all.flatMap(\.commands) {
      for flag in command.flags where flag.isSwitch {
        do {
          states.insert(try DatabaseCommand.Line(["--\(flag.name)\(suffix)"], command).isOn(flag))
        } catch {
          if case .failed(let why) = error { Issue.record("not a usage error: \(why)") }
          states.insert(nil)
        }
      }
    }
    return states
  }

  @Test(arguments: ["", "=1", "=t", "=T", "=true", "=True", "=TRUE"]) func aSwitchIsOn(suffix: String) {
    #expect(states(suffix) == [true])
  }

  @Test(arguments: ["=0", "=f", "=F", "=false", "=False", "=FALSE"]) func aSwitchIsOff(suffix: String) {
    #expect(states(suffix) == [false])
  }

  @Test(arguments: ["=", "=yes", "=no", "=2", "=tRUE", "=true "]) func anyOtherValueIsAUsageError(suffix: String) {
    #expect(states(suffix) == [nil])
  }
}
