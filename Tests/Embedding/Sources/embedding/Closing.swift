// What was published stays, however a program lets go of its database; a closed one says that it is closed.

import Foundation
import NeedletailBackend
import NeedletailSnapshot

func closing(_ folder: String, _ checks: Checks) throws {
  let closed = folder + "/closed.db"
  let database = try Database.open(closed)
  try database.set("a")
  database.close()
  database.close()
  checks.equal(try count(at: closed), 1, "entries after close")

  let dropped = folder + "/dropped.db"
  for i in 1...3 {
    try Database.open(dropped).set("\(i)")
    checks.equal(try count(at: dropped), UInt64(i), "entries after the last reference went")
  }
  try refuseClosed(folder, checks)
}

private func refuseClosed(_ folder: String, _ checks: Checks) throws {
  let database = try Database.open(folder + "/refusing.db")
  try database.set("a")
  var reader = try database.reader()
  database.close()
  func refuses(_ what: String, _ body: () throws -> Void) {
    checks.refuses("\(what) of a closed database", body) {
      $0 as? DatabaseError == .closed || $0 as? SnapshotError == .database(.closed)
    }
  }
  refuses("an update") { try database.update(.published) { _ in } }
  refuses("a durable update") { try database.update(.durable) { _ in } }
  refuses("sync") { try database.sync() }
  refuses("a new reader") { _ = try database.reader() }
  refuses("a tree") { _ = try reader.count() }
  refuses("tree statistics") { _ = try database.treeStatistics() }
  refuses("a check") { _ = try database.check() }
  refuses("shrink") { _ = try database.shrink() }
  refuses("a backup") { try database.backup(to: folder + "/backup") }
  refuses("a compacted copy") { try database.compact(to: folder + "/copy.db") }
  checks.equal(database.statistics.readers, 0, "readers of a closed database")
}

/// Durable updates beside a `close`: those that returned are there, and no others.
func closingBesideUpdates(_ folder: String, _ checks: Checks) throws {
  for round in 0..<20 {
    let path = folder + "/\(round)"
    let database = try Database.open(path)
    try database.set("first")
    let returned = Counter()
    let ended = DispatchSemaphore(value: 0)
    for thread in 0..<4 {
      Thread.detachNewThread {
        var i = 0
        do {
          while true {
            try database.update(.durable) {
              try $0.put(bytes("\(thread)/\(i)").span.bytes, bytes("v").span.bytes, in: $0.tree("t"))
            }
            i += 1
          }
        } catch { returned.add(i, isRight: error as? DatabaseError == .closed) }
        ended.signal()
      }
    }
    usleep(UInt32(round * 500))
    database.close()
    for _ in 0..<4 { ended.wait() }
    checks.expect(returned.isRight, "every thread was told that the database is closed")
    checks.equal(try count(at: path), returned.sum + 1, "entries after closing beside updates, round \(round)")
  }
}

private final class Counter: @unchecked Sendable {
  private let lock = NSLock()
  private(set) var sum: UInt64 = 0
  private(set) var isRight = true

  func add(_ count: Int, isRight: Bool) {
    lock.withLock {
      sum += UInt64(count)
      self.isRight = self.isRight && isRight
    }
  }
}
