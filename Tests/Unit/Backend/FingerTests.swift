// Lookups that begin at the reader's last leaf, compared with the checked path and with a dictionary.

import CDescent
import Testing

@testable import NeedletailBackend

struct FingerTests {
  private enum Call: CaseIterable {
    case get, batch, seek, newCursor
  }

  /// A stretch of the sorted keys: forwards or backwards, with repetitions or gaps.
  private func stretch(of keys: [[UInt8]], from index: inout Int, _ random: inout SeededGenerator) -> [[UInt8]] {
    let steps = [[1], [-1], [0, 1], [0, -1], [0], [3], [-2], [1, 2, 5], [1, 1, 1, -1]][random.below(9)]
    if random.below(3) == 0 { index = random.below(keys.count) }
    return (0..<random.below(200)).map { _ in
      index = (index + steps[random.below(steps.count)] + keys.count) % keys.count
      return keys[index]
    }
  }

  private func wrongResults(_ call: Call, _ keys: [[UInt8]], _ view: TreeView, _ entries: TiedTree.Entries) throws
    -> Int
  {
    if call == .batch { return try zip(keys, view.values(keys)).count { entries[$0] != $1 } }
    var cursor = view.cursor()
    var wrong = 0
    for (i, probe) in keys.enumerated() {
      if call == .newCursor { cursor = view.cursor() }
      try probe.withUnsafeBytes { key in
        if call == .get {
          let (fast, checked) = (try view.get(key), try view.getChecked(key))
          if fast?.baseAddress != checked?.baseAddress || fast.map([UInt8].init) != entries[probe] { wrong += 1 }
        } else if 1...view.source.keyMax ~= key.count, try !seeksCorrectly(&cursor, to: key, thenSteps: i % 5 - 2) {
          wrong += 1
        }
      }
    }
    return wrong
  }

  /// The steps show whether the cursor has the right path.
  private func seeksCorrectly(_ cursor: inout Cursor, to key: UnsafeRawBufferPointer, thenSteps steps: Int) throws
    -> Bool
  {
    var checked = cursor.tree.cursor()
    _ = (try cursor.seek(key), try checked.seekChecked(key))
    for _ in 0..<abs(steps) { _ = (try cursor.step(steps.signum()), try checked.slowStep(steps.signum())) }
    guard cursor.isValid, checked.isValid else { return cursor.isValid == checked.isValid }
    return try Array(cursor.key) == Array(checked.key)
  }

  /// Trees 0 and 8 share a finger.
  @Test(arguments: [512, 4096, 65536], seeds(3))
  func sortedReversedAndRepeatedLookupsMatchAModelAcrossTreesAndSnapshots(pageSize: Int, seed: UInt64) throws {
    var trees = [try TiedTree(pageSize: pageSize, seed: seed)]
    try trees[0].database.write { for i in 1..<8 { _ = try $0.openTree("\(i)") } }
    trees += [try trees[0].sibling(named: "1"), try trees[0].sibling(named: "8")]
    let lists = [trees[0].probes, Array(Set(trees[0].keys))].map { $0.sorted(by: lexicographic) }
    let reader = try trees[0].database.makeReader(checks: .page)
    defer { reader.free() }
    var (random, index, wrong, inUse) = (SeededGenerator(seed), 0, 0, 0)
    for _ in 0..<30 {
      let (snapshot, pinned) = (reader.pin(), trees)
      for _ in 0..<6 {
        let keys = stretch(of: lists[random.below(2)], from: &index, &random)
        let tied = pinned[random.below(3)]
        let view = snapshot.tree(tied.tree)
        wrong += try wrongResults(Call.allCases[random.below(4)], keys, view, tied.entries)
        if view.usesFinger { inUse += 1 }
        if random.below(6) == 0 { try trees[random.below(3)].edit(30) }
      }
      reader.unpin()
      for _ in 0..<random.below(3) { try trees[random.below(3)].edit(100) }
    }
    #expect(wrong == 0 && inUse > 20, "seed \(seed)")
  }

  private static let keys = (0..<4000).map {
    Array("\($0 / 1000)/shared/by/many/\(1000 + $0 / 50)/and/by/\($0 + 10000)".utf8)
  }

  private func load(_ directory: TemporaryDirectory, pageSize: Int = 4096) throws -> Database {
    let database = try Database.open(directory.file("db"), options(pageSize: pageSize))
    try database.write { batch in
      for name in ["a", "b"] { for key in Self.keys { try batch.put(batch.openTree(name), key, key) } }
    }
    return database
  }

  /// A root's number returns only by chance, so the test gives the finger the new one.
  @Test func aNewSnapshotForgetsTheLeafEvenIfItsRootHasTheSameNumber() throws {
    let directory = try TemporaryDirectory()
    let database = try load(directory)
    let reader = try database.makeReader(checks: .page)
    defer { reader.free() }
    let old = reader.pin().tree(TreeID(0))
    for _ in 0..<20 { _ = try old.value(Self.keys[7]) }
    #expect(old.usesFinger)
    reader.unpin()
    try database.write { try $0.put(TreeID(0), Self.keys[7], [1]) }
    old.finger?.pointee.root = try database.withSnapshot { $0.tree(TreeID(0)).root.page }
    #expect(try reader.pin().tree(TreeID(0)).value(Self.keys[7]) == [1])
  }

  @Test(arguments: Call.allCases, [false, true])
  private func aJoinInKeyOrderUsesBothFingersAndRandomKeysNeither(call: Call, misses: Bool) throws {
    let directory = try TemporaryDirectory()
    var random = SeededGenerator(1)
    let entries = Dictionary(uniqueKeysWithValues: zip(Self.keys, Self.keys))
    let keys = Self.keys.map { misses ? $0 + [0] : $0 }
    try load(directory).withSnapshot { (snapshot) throws in
      let views = [snapshot.tree(TreeID(0)), snapshot.tree(TreeID(1))]
      /// Of 40 rounds.
      func roundsWithFingers(_ keys: [[UInt8]]) throws -> Int {
        try stride(from: 0, to: 4000, by: 100).count { (first) throws in
          for view in views { #expect(try wrongResults(call, Array(keys[first..<first + 100]), view, entries) == 0) }
          return views.allSatisfy(\.usesFinger)
        }
      }
      // A cursor searches a leaf of small records by itself.
      for order in [keys, keys.reversed()] { #expect(try roundsWithFingers(order) > 35 || call == .seek) }
      #expect(try roundsWithFingers(keys.map { _ in keys[random.below(4000)] }) < 5)
    }
  }

  /// The groups' keys differ only in the middle, so that their leaves differ only in their prefixes.
  @Test(arguments: [Call.get, .batch, .newCursor])
  private func aKeyOfAnotherLeafIsFoundAfterKeysInOrder(call: Call) throws {
    let keys = (0..<640).map { Array("\($0 / 64)-shared-by-some-".utf8) + [UInt8($0 % 64)] }
    let entries = Dictionary(uniqueKeysWithValues: keys.map { ($0, $0 + [UInt8](repeating: 0, count: 300)) })
    let directory = try TemporaryDirectory()
    let database = try Database.open(directory.file("db"))
    try database.write { for key in keys { try $0.put($0.openTree("t"), key, entries[key] ?? []) } }
    try database.withSnapshot { (snapshot) throws in
      let view = snapshot.tree(TreeID(0))
      // The expected entry under another prefix, and keys beyond either end of the leaf under the same prefix.
      for other in [keys[64 + 31], keys[320 + 63], keys[320]] {
        for _ in 0..<4 { #expect(try wrongResults(.get, Array(keys[300...320 + 30]), view, entries) == 0) }
        #expect(view.usesFinger)
        #expect(try wrongResults(call, [other], view, entries) == 0)
      }
    }
  }
}

extension TreeView {
  fileprivate var usesFinger: Bool { finger?.isInUse == true }
}
