// An update holds up nobody who reads: not on its own thread, where a wait would last for ever, and not on others.

import Foundation
import NeedletailBackend

func readingBesideAnUpdate(_ folder: String, _ checks: Checks) throws {
  let database = try Database.open(folder + "/db")
  defer { database.close() }
  try database.set("a")
  var reader = try database.reader()
  try database.update(.published) { update in
    let tree = try update.tree("t")
    try update.put(bytes("b").span.bytes, bytes("v").span.bytes, in: tree)
    _ = try update.tree("new")
    checks.equal(try reader.count(), 1, "entries read inside an update")
    checks.equal(database.readersHoldingBack, [], "readers that hold pages back, asked inside an update")
    checks.refuses("a tree that the update made") {
      _ = try reader.count(in: "new")
    } with: {
      $0 as? DatabaseError == .noSuchTree("new")
    }

    // All that another thread asks while the update goes on.
    let answered = DispatchSemaphore(value: 0)
    let count = Answer()
    Thread.detachNewThread {
      count.value = try? look(database)
      answered.signal()
    }
    guard answered.wait(timeout: .now() + 20) == .success else {
      return checks.fail("another thread waited for the update")
    }
    checks.equal(count.value, 1, "entries read on another thread")
  }
  checks.equal(try reader.count(), 2, "entries after the update")
  checks.equal(try reader.count(in: "new"), 0, "entries of the new tree")
}

/// Handed from one thread to the other by a semaphore.
private final class Answer: @unchecked Sendable {
  var value: UInt64?
}

/// Names, statistics and readers answer at once. (`readersHoldingBack` waits, as it says.)
private func look(_ database: Database) throws -> UInt64 {
  var reader = try database.reader()
  let statistics = database.statistics
  let trees = try database.treeStatistics()
  guard statistics.batches == 1, trees.map(\.name) == ["t"] else { return 0 }
  return try reader.count()
}
