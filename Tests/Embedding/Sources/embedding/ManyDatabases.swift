// More databases at once than addresses for the largest file of each.

import NeedletailBackend

func manyDatabases(_ folder: String, _ checks: Checks) throws {
  var options = DatabaseOptions()
  options.hugePages = false
  let databases = try (0..<100).map { try Database.open("\(folder)/\($0).db", options) }
  for (i, database) in databases.enumerated() { try database.set("\(i)") }
  for (i, database) in databases.enumerated() {
    var reader = try database.reader()
    let snapshot = reader.begin()
    let length = try snapshot.tree("t").get(bytes("\(i)").span.bytes)?.byteCount
    checks.equal(length, 1, "length of the value in database \(i)")
  }
  // Those opened late grow as well.
  if let last = databases.last {
    let value = [UInt8](repeating: 7, count: 40 << 20)
    try last.update(.published) { try $0.put(bytes("large").span.bytes, value.span.bytes, in: $0.tree("t")) }
    checks.expect(last.statistics.fileBytes > 40 << 20, "the last database grows")
  }
  for database in databases { database.close() }
  checks.equal(try count(at: folder + "/99.db"), 2, "entries of the last database")
}
