// A program that ends without closing its database syncs what it has published.

import Foundation
import NeedletailBackend

/// As a variable of a main.swift: nothing lets go of it.
nonisolated(unsafe) private var kept: Database?

/// What the check below runs as a program of its own.
func leave(_ path: String, by way: String) throws {
  let database = try Database.open(path)
  kept = database
  try database.set(way)
  switch way {
  case "exit": exit(0)
  case "exit-beside-an-update":
    let begun = DispatchSemaphore(value: 0)
    Thread.detachNewThread {
      try? database.update(.published) { _ in
        begun.signal()
        usleep(100_000)
      }
    }
    begun.wait()
    exit(0)
  default: return
  }
}

func leavingWithoutClosing(_ folder: String, _ checks: Checks) throws {
  for way in ["exit", "exit-beside-an-update", "return"] {
    let program = try runAgain("--leave", "\(folder)/\(way)", way)
    checks.equal(program.terminationStatus, 0, "status of a program that ends by \(way)")
    // Erase the unsynced meta pages, as a power failure may.
    let file = try FileHandle(forWritingTo: URL(filePath: "\(folder)/\(way)"))
    try file.seek(toOffset: 4 * 4096)
    try file.write(contentsOf: Data(count: 2 * 4096))
    try file.close()
    checks.equal(try count(at: "\(folder)/\(way)"), 1, "entries after \(way)")
  }
}
