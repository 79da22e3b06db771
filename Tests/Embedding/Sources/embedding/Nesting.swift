// Calls that would wait for the update that they are made in are refused, and the update goes on.

import NeedletailBackend

func nestedCalls(_ folder: String, _ checks: Checks) throws {
  let database = try Database.open(folder + "/db")
  defer { database.close() }
  try database.update(.published) { update in
    func refuses(_ what: String, _ body: () throws -> Void) {
      checks.refuses("\(what) inside an update", body) { $0 as? DatabaseError == .insideUpdate }
    }
    refuses("an update") { try database.update(.published) { _ in } }
    try database.sync()
    refuses("shrink") { _ = try database.shrink() }
    refuses("a check") { _ = try database.check() }
    try update.put(bytes("k").span.bytes, bytes("v").span.bytes, in: update.tree("t"))
  }
  var reader = try database.reader()
  checks.equal(try reader.count(), 1, "entries of the outer update")
}
