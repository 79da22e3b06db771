// A process that is killed keeps its published updates, whether or not `syncInterval` has synced them.

import Foundation
import NeedletailBackend

/// What the check below runs as a program of its own.
func publishAndDie(_ path: String, interval_ms: Int?) throws {
  var options = DatabaseOptions()
  options.syncInterval = interval_ms.map { .milliseconds($0) }
  let database = try Database.open(path, options)
  try database.update(.durable) { try $0.put("durable", "v", in: $0.tree("t")) }
  let checkpoints = database.statistics.checkpoints
  try database.set("published")
  let deadline = Date() + 60
  while interval_ms != nil, database.statistics.checkpoints == checkpoints, Date() < deadline { usleep(1_000) }
  guard interval_ms == nil || database.statistics.checkpoints > checkpoints else { return }
  withExtendedLifetime(database) { _ = raise(SIGKILL) }
}

func killedAfterSyncInterval(_ folder: String, _ checks: Checks) throws {
  for interval in ["20", "none"] {
    let program = try runAgain("--die", "\(folder)/\(interval)", interval)
    checks.equal(program.terminationStatus, SIGKILL, "signal of a program with the interval \(interval)")
    checks.equal(try count(at: "\(folder)/\(interval)"), 2, "entries after a kill with the interval \(interval)")
  }
}
