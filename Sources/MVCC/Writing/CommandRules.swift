// Versions of the rules under which log commands are applied.
//
// Each entry records the version it was written under, and is always applied under that version. Every later release
// therefore replays a log to the same store. Any change to a command's result (a different edit or a different
// rejection) needs a new case here, and a branch that preserves the older rule. docs/internals/format-mvcc.md lists
// what each version changed.

package enum CommandRules: UInt8, Comparable, Sendable {
  case version1 = 1
  /// A deletion whose previous key-value pairs would not fit in a response is rejected and deletes nothing. Keys of any
  /// length are stored in full under their lease.
  case version2 = 2
  /// Limits the records that a writing transaction scans, the size of its response, and the size of the previous pairs
  /// that a deletion returns. A request over a limit is rejected and changes nothing.
  case version3 = 3

  /// The version that new commands are written under.
  package static let newest = CommandRules.version3

  package static func < (a: CommandRules, b: CommandRules) -> Bool { a.rawValue < b.rawValue }
}
