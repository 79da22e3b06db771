// What programs that embed the engine count on.
//
//     embedding FOLDER [NAME]
//
// Each check gets a folder of its own inside FOLDER. With a NAME only those run that have it in theirs.

import Foundation

@main
struct Embedding {
  static let all: [(name: String, run: @Sendable (_ folder: String, _ checks: Checks) throws -> Void)] = [
    ("closing", closing),
    ("closing-beside-updates", closingBesideUpdates),
    ("leaving-without-closing", leavingWithoutClosing),
    ("killed-after-sync-interval", killedAfterSyncInterval),
    ("fork-then-close", forkThenClose),
    ("fork-then-kill", forkThenKill),
    ("fork-child-closes", forkChildCloses),
    ("fork-child-reopens", forkChildReopens),
    ("fork-during-open", forkDuringOpen),
    ("replacing-during-open", replacingDuringOpen),
    ("reading-beside-an-update", readingBesideAnUpdate),
    ("nested-calls", nestedCalls),
    ("backup-onto-itself", backupOntoItself),
    ("scanning-in-an-update", scanningInAnUpdate),
    ("trees", makingAndDroppingTrees),
    ("names-of-trees", namesOfTrees),
    ("trees-of-failed-updates", treesOfFailedUpdates),
    ("killed-in-a-migration", killedInAMigration),
    ("migrating-together", migratingTogether),
    ("long-keys-and-values", longKeysAndValues),
    ("longest-keys", longestKeys),
    ("deleting-from-a-full-file", deletingFromAFullFile),
    ("durable-updates-of-threads", durableUpdatesOfThreads),
    ("many-databases", manyDatabases),
    ("many-readers", manyReaders),
  ]

  static func main() throws {
    let arguments = CommandLine.arguments
    guard arguments.count >= 2 else {
      print("usage: embedding FOLDER [NAME]")
      exit(2)
    }
    if arguments.count == 4, arguments[1] == "--leave" { return try leave(arguments[2], by: arguments[3]) }
    if arguments.count == 4, arguments[1] == "--die" {
      return try publishAndDie(arguments[2], interval_ms: Int(arguments[3]))
    }
    if arguments.count == 4, arguments[1] == "--migrate" { return try migrate(arguments[2], arguments[3]) }
    let wanted = arguments.count > 2 ? arguments[2] : ""
    let checks = Checks()
    for check in all where wanted.isEmpty || check.name.contains(wanted) {
      let folder = arguments[1] + "/" + check.name
      try FileManager.default.createDirectory(atPath: folder, withIntermediateDirectories: true)
      do { try check.run(folder, checks) } catch { checks.fail("\(check.name) ended early: \(error)") }
    }
    if checks.passed == 0 { checks.fail("no check ran") }
    checks.end()
  }
}
