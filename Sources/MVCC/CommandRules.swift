// The rules that the commands of the log are applied by.
//
// Each entry names the version that it was written under, and is applied by that version's rules for ever, so that a log
// replays to the store that it made at first, under every later release. What makes a command come to another result (another
// change, or another refusal) is a case of its own here, and a branch where the older rule stands; docs/internals/format-mvcc.md says
// what each version changed.

package enum CommandRules: UInt8, Comparable, Sendable {
  case version1 = 1
  /// Who deletes and asks for more deleted pairs than an answer holds is refused, and nothing is deleted. Keys of any length are
  /// entered under their lease as they are.
  case version2 = 2
  /// What a transaction that changes anything would look at and answer has bounds, and so have deleted pairs that are asked for:
  /// beyond them it is refused, and nothing is changed.
  case version3 = 3

  /// What new commands are written under.
  package static let newest = CommandRules.version3

  package static func < (a: CommandRules, b: CommandRules) -> Bool { a.rawValue < b.rawValue }
}
