// Trees come and go, any number of them; keys and values of any length.

import NeedletailBackend

func makingAndDroppingTrees(_ folder: String, _ checks: Checks) throws {
  let database = try Database.open(folder + "/db")
  for i in 0..<300 { try database.set("key", "\(i)", in: "tree \(i)") }
  try database.update(.published) { update in
    for i in 0..<300 where i % 3 == 0 { checks.equal(try update.dropTree("tree \(i)"), true, "tree \(i) was there") }
    checks.equal(try update.dropTree("tree 0"), false, "it is gone")
  }
  try database.set("other", in: "tree 3")
  database.close()
  let again = try Database.open(folder + "/db")
  defer { again.close() }
  var reader = try again.reader()
  let snapshot = reader.begin()
  checks.equal(try snapshot.treeNames().count, 201, "trees left")
  for i in [1, 47, 49, 299] {
    let tree = try snapshot.tree("tree \(i)")
    let value = try tree.get(bytes("key").span.bytes)
    checks.expect(value?.text == "\(i)", "the value in tree \(i)")
  }
  let reused = try snapshot.tree("tree 3")
  checks.equal(reused.count, 1, "a name used again begins empty")
  do throws(DatabaseError) {
    _ = try snapshot.tree("tree 0")
    checks.fail("a dropped tree is still there")
  } catch {
    checks.expect(error == .noSuchTree("tree 0"), "a dropped tree: \(error)")
  }
}

func longKeysAndValues(_ folder: String, _ checks: Checks) throws {
  for pageSize in [512, 4096, 65536] {
    var options = DatabaseOptions()
    options.pageSize = pageSize
    let database = try Database.open(folder + "/db\(pageSize)", options)
    defer { database.close() }
    let front = [UInt8](repeating: 7, count: 32 << 10)
    let value = [UInt8](repeating: 1, count: 3 << 20)
    try database.update(.published) { update in
      let tree = try update.tree("t")
      for last: UInt8 in [3, 1, 2] { try update.put((front + [last]).span.bytes, value.span.bytes, in: tree) }
      try update.put(front.span.bytes, bytes("").span.bytes, in: tree)
    }
    var reader = try database.reader()
    let snapshot = reader.begin()
    let tree = try snapshot.tree("t")
    var cursor = tree.cursor()
    var lasts: [UInt8] = []
    var more = try cursor.first()
    while more {
      if let key = try cursor.key() { lasts.append(key.withUnsafeBytes { $0[$0.count - 1] }) }
      more = try cursor.next()
    }
    checks.equal(lasts, [7, 1, 2, 3], "keys of 32 KiB in order, pages of \(pageSize)")
    checks.equal(try tree.rank(of: (front + [2]).span.bytes), 2, "rank of a long key")
    let found = try tree.get((front + [2]).span.bytes)
    checks.expect(found?.byteCount == value.count, "a value of 3 MiB")
  }
}

/// Names that look alike or are long are names of their own.
func namesOfTrees(_ folder: String, _ checks: Checks) throws {
  let names = ["caf\u{e9}", "cafe\u{301}", "a\0", "a", "d0b7c3a1-59a2-4de5-8f57-2f0f36c2a5c1"]
  let database = try Database.open(folder + "/db")
  for (i, name) in names.enumerated() { for j in 0...i { try database.set("\(j)", in: name) } }
  database.close()
  for (i, name) in names.enumerated() {
    checks.equal(try count(at: folder + "/db", in: name), UInt64(i) + 1, "entries of tree \(i)")
  }
}

/// What found a tree that a failed update had made never finds another one.
func treesOfFailedUpdates(_ folder: String, _ checks: Checks) throws {
  let database = try Database.open(folder + "/db")
  defer { database.close() }
  struct GivenUp: Error {}
  var found: TreeName?
  checks.refuses("an update that throws") {
    try database.update(.published) { update in
      found = try update.tree("never")
      throw GivenUp()
    }
  } with: {
    $0 is GivenUp
  }
  try database.set("k", in: "later")
  guard let found else { return checks.fail("no tree") }
  checks.refuses("a put into a tree that never was") {
    try database.update(.published) { try $0.put(bytes("k").span.bytes, bytes("v").span.bytes, in: found) }
  } with: {
    $0 as? DatabaseError == .noSuchTree("never")
  }
}

/// The longest key is the same in every tree.
func longestKeys(_ folder: String, _ checks: Checks) throws {
  let database = try Database.open(folder + "/db")
  defer { database.close() }
  let longest = [UInt8](repeating: 7, count: 16 << 20)
  try database.update(.published) { update in
    for i in 0..<49 { _ = try update.tree("\(i)") }
    for name in ["0", "48"] {
      let tree = try update.tree(name)
      try update.put(longest.span.bytes, bytes("v").span.bytes, in: tree)
      checks.refuses("a key of a byte more, tree \(name)") {
        try update.put((longest + [7]).span.bytes, bytes("v").span.bytes, in: tree)
      } with: {
        $0 as? DatabaseError == .keyLength((16 << 20) + 1, maximum: 16 << 20)
      }
      checks.equal(try update.get(longest.span.bytes, in: tree).map(text), "v", "the longest key's value, tree \(name)")
    }
  }
}
