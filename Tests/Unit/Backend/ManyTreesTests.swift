// Creates, renames and drops more trees than can have their own root. These tests use only the public API.

import Testing

import NeedletailBackend

private func bytes(_ text: String) -> [UInt8] { Array(text.utf8) }

private func copy(_ found: RawSpan?) -> [UInt8]? {
  if let found { found.withUnsafeBytes { [UInt8]($0) } } else { nil }
}

private func rejection(_ body: () throws -> Void) -> DatabaseError? {
  do { try body() } catch { return error as? DatabaseError }
  return nil
}

/// One name in ten is too long for a tree with its own root.
private func someName(_ random: inout SeededGenerator) -> String {
  let number = random.below(90)
  return "tree \(number)" + String(repeating: ".", count: number % 10 == 0 ? 30 * number : 0)
}

struct ManyTreesTests {
  private typealias Model = [String: [[UInt8]: [UInt8]]]

  /// Compares every kind of read with the model.
  private func compare(_ database: Database, _ model: Model, _ comment: String) throws {
    var reader = try database.reader()
    let snapshot = reader.begin()
    let names = try snapshot.treeNames()
    #expect(names.sorted() == model.keys.sorted(), "\(comment)")
    for (name, entries) in model {
      let sorted = entries.sorted { $0.key.lexicographicallyPrecedes($1.key) }
      let tree = try snapshot.tree(name)
      let count = tree.count
      #expect(count == UInt64(entries.count), "\(comment): \(name)")
      var cursor = tree.cursor()
      var more = try cursor.first()
      var keys = KeyList()
      for (i, entry) in sorted.enumerated() {
        guard more else { break }
        let key = try copy(cursor.key())
        let value = try copy(cursor.value())
        let rank = try tree.rank(of: entry.key.span.bytes)
        #expect(key == entry.key && value == entry.value && rank == UInt64(i), "\(comment): \(name)")
        keys.append(entry.key.span.bytes)
        more = try cursor.next()
      }
      #expect(!more)
      more = try cursor.last()
      for entry in sorted.reversed() {
        guard more else { break }
        let key = try copy(cursor.key())
        #expect(key == entry.key, "\(comment): \(name) backwards")
        more = try cursor.previous()
      }
      #expect(!more)
      var found: [[UInt8]?] = []
      try tree.get(keys) { _, value in found.append(copy(value)) }
      #expect(found == sorted.map { $0.value })
    }
  }

  @Test(arguments: seeds(6)) func treesMatchInMemoryDictionariesAfterRandomCreationsEditsAndDrops(seed: UInt64) throws {
    var random = SeededGenerator(seed)
    let directory = try TemporaryDirectory()
    var options = DatabaseOptions()
    options.pageSize = [512, 4096][random.below(2)]
    options.reservation = 1 << 30
    var database = try Database.open(directory.file("db"), options)
    var model: Model = [:]
    // Found once, used in all later updates.
    var known: [String: TreeName] = [:]
    for round in 0..<40 {
      let before = model
      let fails = random.below(4) == 0
      struct Failure: Error {}
      func edit(_ body: (borrowing Update) throws -> Void) throws {
        do {
          try database.update(.published) { update in
            try body(update)
            if fails { throw Failure() }
          }
        } catch is Failure { model = before }
      }
      try edit { update in
        for _ in 0..<random.below(60) {
          let name = someName(&random)
          if random.below(8) == 0 {
            let (newName, existed) = (someName(&random), model[name] != nil)
            let rejected = rejection {
              let result = try update.renameTree(name, to: newName)
              #expect(result == existed)
            }
            #expect(rejected == (existed && model[newName] != nil ? .treeExists(newName) : nil))
            guard existed, rejected == nil else { continue }
            model[newName] = model.removeValue(forKey: name)
            if random.chance(50) { known[newName] = try update.tree(newName) }
            continue
          }
          if random.below(12) == 0 {
            let existed = try update.dropTree(name)
            #expect(existed == (model.removeValue(forKey: name) != nil))
            continue
          }
          if model[name] == nil, let gone = known[name] {
            let rejected = rejection { _ = try update.get([1].span.bytes, in: gone) }
            #expect(rejected == .noSuchTree(name))
          }
          if model[name] == nil || known[name] == nil || random.below(5) == 0 {
            known[name] = try update.tree(name)
            model[name] = model[name] ?? [:]
          }
          guard let tree = known[name] else { continue }
          let key = [UInt8](repeating: UInt8(random.below(3)), count: 1 + random.below(3))
          switch random.below(6) {
          case 0:
            let existed = try update.delete(key.span.bytes, in: tree)
            #expect(existed == (model[name]?.removeValue(forKey: key) != nil))
          case 1 where random.below(4) == 0:
            let count = try update.deleteAll(in: tree)
            #expect(count == UInt64(model[name]?.count ?? 0))
            model[name] = [:]
          case 2:
            let rank = try update.rank(of: key.span.bytes, in: tree)
            let before = model[name, default: [:]].keys.filter { $0.lexicographicallyPrecedes(key) }.count
            #expect(rank == UInt64(before))
          default:
            let value = bytes("\(round) \(name)")
            try update.put(key.span.bytes, value.span.bytes, in: tree)
            model[name]?[key] = value
          }
          let value = try update.get(key.span.bytes, in: tree)
          let count = update.count(in: tree)
          #expect(value == model[name]?[key] && count == UInt64(model[name]?.count ?? 0))
        }
      }
      let report = try database.check()
      #expect(report.isClean, "seed \(seed): \(report.problems)")
      if round % 10 == 9 {
        database.close()
        database = try Database.open(directory.file("db"), options)
      }
      if round % 4 == 0 { try compare(database, model, "seed \(seed) round \(round)") }
    }
    #expect(model.count > 48)
  }

  @Test func aDroppedTreeIsVisibleOnlyToOlderSnapshots() throws {
    let directory = try TemporaryDirectory()
    let database = try Database.open(directory.file("db"))
    var old: TreeName?
    try database.update(.published) { update in
      for name in ["a", "b", "c"] {
        let tree = try update.tree(name)
        try update.put(bytes("1").span.bytes, bytes(name).span.bytes, in: tree)
        if name == "b" { old = tree }
      }
    }
    var reader = try database.reader()
    let before = reader.begin()
    let tree = try #require(old)
    try database.update(.published) { update in
      let (first, again) = (try update.dropTree("b"), try update.dropTree("b"))
      #expect(first && !again)
      let rejected = rejection { try update.put(bytes("2").span.bytes, bytes("").span.bytes, in: tree) }
      #expect(rejected == .noSuchTree("b"))
      // Takes the place of the one that is gone.
      try update.put(bytes("1").span.bytes, bytes("new").span.bytes, in: try update.tree("new"))
      let rejectedToo = rejection { _ = try update.get(bytes("1").span.bytes, in: tree) }
      #expect(rejectedToo == .noSuchTree("b"))
    }
    let still = try before.tree("b")
    let count = still.count
    #expect(count == 1)
    var other = try database.reader()
    let after = other.begin()
    var rejected: DatabaseError?
    do throws(DatabaseError) { _ = try after.tree("b") } catch { rejected = error }
    #expect(rejected == .noSuchTree("b"))
    let names = try after.treeNames()
    #expect(names == ["a", "new", "c"])
  }

  /// Unicode treats a precomposed and a decomposed é as equal. As tree names they differ, wherever the trees are
  /// stored.
  @Test(arguments: [0, 60]) func treeNamesAreComparedAsBytes(others: Int) throws {
    let directory = try TemporaryDirectory()
    var database = try Database.open(directory.file("db"))
    let names = ["caf\u{e9}", "cafe\u{301}"]
    func entries() throws -> [UInt64] {
      var reader = try database.reader()
      let snapshot = reader.begin()
      let there = try snapshot.treeNames().map { Array($0.utf8) }
      var counts: [UInt64] = []
      for name in names { counts.append(there.contains(Array(name.utf8)) ? try snapshot.tree(name).count : 0) }
      return counts
    }
    try database.update(.published) { update in
      for i in 0..<others { _ = try update.tree("\(i)") }
      for (i, name) in names.enumerated() {
        for key in 0...UInt8(i) { try update.put([key].span.bytes, bytes("").span.bytes, in: update.tree(name)) }
      }
    }
    var found = try entries()
    #expect(found == [1, 2])
    try database.update(.published) { update in
      for name in names { try update.dropTree(name) }
      try update.put([1].span.bytes, bytes("").span.bytes, in: update.tree(names[1]))
    }
    found = try entries()
    #expect(found == [0, 1])
    database.close()
    database = try Database.open(directory.file("db"))
    found = try entries()
    #expect(found == [0, 1])
  }

  /// A thousand trees of some entries take the pages of their entries, not a page each.
  @Test func smallTreesSharePages() throws {
    let directory = try TemporaryDirectory()
    let database = try Database.open(directory.file("db"))
    try database.update(.published) { update in
      for i in 0..<2000 {
        let tree = try update.tree("tree \(i)")
        for key in ["x", "y", "z"] { try update.append(bytes(key).span.bytes, bytes("\(i)").span.bytes, in: tree) }
        let rejected = rejection { try update.append(bytes("y").span.bytes, bytes("").span.bytes, in: tree) }
        #expect(rejected == .unsorted)
      }
    }
    #expect(database.statistics.liveBytes < 100 * 4096)
    var reader = try database.reader()
    let snapshot = reader.begin()
    for i in [0, 47, 48, 49, 1999] {
      let tree = try snapshot.tree("tree \(i)")
      let value = try copy(tree.get(bytes("z").span.bytes))
      let count = tree.count
      #expect(value == bytes("\(i)") && count == 3)
    }
    var rejected: DatabaseError?
    do throws(DatabaseError) { _ = try snapshot.tree("(more trees)") } catch { rejected = error }
    #expect(rejected == .noSuchTree("(more trees)"))
  }
}
