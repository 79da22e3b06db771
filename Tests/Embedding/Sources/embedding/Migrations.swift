// A migration takes effect once and completely, also if its process is killed or has rivals.

import Foundation
import NeedletailTables

private let narrow = Table<Int32, String>("issues", values: .utf8)
private let wide = Table<Int64, String>("issues", values: .utf8)
private let runs = Table<Int, String>("runs", values: .utf8)
private let rows: Int32 = 20_000

private func open(_ path: String) throws -> Database {
  var options = DatabaseOptions()
  // With little memory, a migration writes pages before it ends. No sync in the background may cover for a missing one.
  (options.takesTurns, options.updateMemory, options.syncInterval) = (path.hasSuffix("turns"), 1 << 18, nil)
  return try Database.open(path, options)
}

private func create(_ path: String) throws {
  let database = try open(path)
  defer { database.close() }
  try database.update(.published) {
    for id in 0..<rows { try $0.put(id, "issue \(id)" + String(repeating: ".", count: 50), in: narrow) }
  }
}

/// What the checks below run as a program of its own. `ending` says when it is killed: "inside", "after" or "never".
func migrate(_ path: String, _ ending: String) throws {
  let (database, old) = (try open(path), Table<Int32, String>("old", values: .utf8))
  let widen = Migration("wide IDs") { update in
    try update.renameTree("issues", to: "old")
    try update.forEach(in: old) { try update.put(Int64($0), $1, in: wide) }
    if ending == "inside" { raise(SIGKILL) }
    try update.dropTree("old")
  }
  let logged = (0..<20).map { i in Migration("log \(i)") { try $0.put($0.count(in: runs), "\(i)", in: runs) } }
  try database.migrate([widen] + logged)
  if ending == "after" { raise(SIGKILL) }
  database.close()
}

private func check(_ path: String, isMigrated: Bool, _ what: String, _ checks: Checks) throws {
  let database = try open(path)
  defer { database.close() }
  try database.read { snapshot in
    let ids = isMigrated ? try snapshot.keys(in: wide) : try snapshot.keys(in: narrow).map { Int64($0) }
    checks.expect(ids == Array(0..<Int64(rows)), "the rows \(what)")
    checks.equal(
      try snapshot.rows(in: runs).map(\.value), isMigrated ? (0..<20).map { "\($0)" } : [], "the runs \(what)")
    let names = isMigrated ? ["issues", "needletail.migrations", "runs"] : ["issues"]
    checks.equal(try snapshot.treeNames().sorted(), names, "the trees \(what)")
  }
}

func killedInAMigration(_ folder: String, _ checks: Checks) throws {
  for path in [folder + "/alone", folder + "/turns"] {
    try create(path)
    for (ending, isMigrated) in [("inside", false), ("after", true), ("never", true)] {
      checks.equal(try runAgain("--migrate", path, ending).terminationStatus, ending == "never" ? 0 : SIGKILL, ending)
      try check(path, isMigrated: isMigrated, "of a program that is killed \(ending)", checks)
    }
  }
}

func migratingTogether(_ folder: String, _ checks: Checks) throws {
  let path = folder + "/turns"
  try create(path)
  let programs = try ["inside", "never", "never", "never"].map { try startAgain(["--migrate", path, $0]) }
  for program in programs { program.waitUntilExit() }
  checks.equal(programs.dropFirst().map(\.terminationStatus), [0, 0, 0], "the statuses of the programs")
  try check(path, isMigrated: true, "after four programs", checks)
}
