// Renames of trees beside readers and other writers. `ManyTreesTests` mixes them with other edits.

import Testing

@testable import NeedletailBackend

private let long = String(repeating: "packed ", count: 6)

private func contents(_ snapshot: borrowing ReadTransaction) throws -> [String: [[UInt8]]] {
  var trees: [String: [[UInt8]]] = [:]
  for name in try snapshot.treeNames() {
    var entries = try snapshot.tree(name).entries()
    trees[name] = []
    while let entry = try entries.next() {
      let (key, value) = (entry.key.withUnsafeBytes { Array($0) }, entry.value.withUnsafeBytes { Array($0) })
      trees[name]?.append(key + value)
    }
  }
  return trees
}

extension Database {
  /// Several parts of a copy, with long keys and large values. Returns the entries.
  fileprivate func fill(_ name: String) throws -> [[UInt8]] {
    try update(.durable) { update in
      for i in 0..<2000 {
        let key = Array("\(i)".utf8) + [UInt8](repeating: 1, count: i % 400 == 0 ? 3000 : 0)
        try update.put(
          key, [UInt8](repeating: UInt8(i & 255), count: i % 100 == 0 ? 30_000 : 40), in: update.tree(name))
      }
    }
    return try #require(try read { try contents($0) }[name])
  }
}

struct RenameTests {
  private static let names = [("a", "b"), ("a", long), (long, "b"), (long, long + "2")]

  @Test(arguments: names) func onlyLaterSnapshotsSeeTheNewNameAlsoInOtherProcesses(name: String, newName: String) throws
  {
    let fixture = try SharedFixture()
    let writer = try fixture.open { ($0.takesTurns, $0.updateMemory) = (true, 1 << 18) }
    let (other, reader, entries) = (try fixture.turnTaker(), try fixture.reader(), try writer.fill(name))
    let handle = try other.update(.durable) { try $0.tree(name) }
    try writer.read { own in
      try reader.read { (foreign) throws in
        #expect(try writer.update(.durable) { try $0.renameTree(name, to: newName) })
        #expect(try contents(own) == [name: entries] && contents(foreign) == [name: entries])
      }
    }
    for database in [writer, other, reader] { #expect(try database.read { try contents($0) } == [newName: entries]) }
    #expect(throws: DatabaseError.noSuchTree(name)) {
      try other.update(.published) { try $0.put([1], [1], in: handle) }
    }
    let killed = try fixture.copy()
    let reopened = try killed.open()
    #expect(try reopened.read { try contents($0) } == [newName: entries])
    #expect(try reopened.check().problems.isEmpty)
  }

  @Test(arguments: names) func anAbortedRenameLeavesTheOldNameAndNoHandleOfTheNew(name: String, newName: String) throws
  {
    struct Stop: Error {}
    let fixture = try SharedFixture()
    let database = try fixture.open()
    let entries = try database.fill(name)
    var handles = [try database.update(.published) { try $0.tree(name) }]
    #expect(throws: Stop.self) {
      try database.update(.published) { update in
        try update.renameTree(name, to: newName)
        handles.append(try update.tree(newName))
        throw Stop()
      }
    }
    #expect(throws: DatabaseError.noSuchTree(newName)) {
      try database.update(.published) { try $0.put([1], [1], in: handles[1]) }
    }
    #expect(try database.update(.published) { $0.count(in: handles[0]) } == entries.count)
    #expect(try database.read { try contents($0) } == [name: entries] && database.check().problems.isEmpty)
  }

  @Test func aRejectedRenameChangesNothingAndTheUpdateContinues() throws {
    let fixture = try SharedFixture()
    let database = try fixture.open()
    try database.update(.published) { update in
      for name in ["a", "b", long] { try update.put([1], Array(name.utf8), in: update.tree(name)) }
      for taken in ["a", "b", long, ""] {
        #expect(throws: taken.isEmpty ? DatabaseError.treeName("") : .treeExists(taken)) {
          try update.renameTree("a", to: taken)
        }
      }
      #expect(try update.renameTree("missing", to: "b") == false)
    }
    #expect(try database.read { try contents($0) }.allSatisfy { $1 == [[1] + $0.utf8] })
    #expect(DatabaseError.treeExists("b").description.contains("\"b\" exists"))
  }

  /// The meta page accepts no two names that Unicode equates.
  @Test func aNameCanBeAnotherSpellingOfAnExistingOne() throws {
    let fixture = try SharedFixture()
    let database = try fixture.open()
    try database.update(.durable) { update in
      for name in ["\u{E9}", "x", "\u{E8}"] { try update.put([1], Array(name.utf8), in: update.tree(name)) }
      try update.renameTree("x", to: "e\u{301}")
      try update.renameTree("\u{E8}", to: "e\u{300}")
    }
    database.close()
    let values = try fixture.open().update(.published) { update in
      try ["\u{E9}", "e\u{301}", "e\u{300}", "\u{E8}"].map { try update.get([1], in: update.tree($0)) }
    }
    #expect(values == [Array("\u{E9}".utf8), Array("x".utf8), Array("\u{E8}".utf8), nil])
  }

  @Test func aCopyThatFindsNoRoomRollsTheUpdateBack() throws {
    let fixture = try SharedFixture()
    let database = try fixture.open { ($0.reservation, $0.updateMemory, $0.reservesAhead) = (4 << 20, 1 << 18, false) }
    try database.update(.published) { update in
      for i in 0..<UInt8(100) { try update.put([i], [UInt8](repeating: i, count: 25_000), in: update.tree("a")) }
    }
    #expect(throws: DatabaseError.self) { try database.update(.published) { _ = try? $0.renameTree("a", to: long) } }
    #expect(try database.read { try contents($0) }.mapValues(\.count) == ["a": 100])
  }
}
