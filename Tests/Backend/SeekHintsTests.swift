// Seeks that follow hints, compared with the checked path and a model, and the rules that choose their hints.

import CDescent
import Synchronization
import Testing

@testable import NeedletailBackend

/// Counts the seeks that end elsewhere than the checked path's or the model's, or whose next steps do.
private func wrongSeeks(_ view: TreeView, _ probes: [[UInt8]], _ entries: TiedTree.Entries, seed: UInt64) throws -> Int
{
  let sorted = entries.keys.sorted(by: lexicographic)
  var random = SeededGenerator(seed)
  return try probes.shuffled(using: &random).count { probe in
    guard 1...view.source.keyMax ~= probe.count else { return false }
    let outcome = entries[probe] == nil ? NT_SEEK_ABSENT : 0
    var (index, direction) = (Int(try view.rank(probe)), random.pick([-1, 1]))
    // The policy would soon stop the use of hints that are new or wrong, or whose entries are small.
    view.finger?.pointee.seeks.policy.note(0, hasSmallEntries: false, treeEntries: 0)
    _ = view.finger?.pointee.seeks.policy.note(NT_SEEK_IN_SAMPLE | NT_SEEK_HAD_HINT | outcome)
    var hinted = view.cursor()
    var checked = view.cursor()
    try probe.withUnsafeBytes { _ = (try hinted.seek($0), try checked.seekChecked($0)) }
    // Some runs of steps cross leaves, which needs the right path through the branches.
    for step in 0..<random.pick([4, 4, 4, 60]) {
      guard sorted.indices.contains(index) else { return hinted.isValid || checked.isValid }
      guard hinted.isValid, hinted.position.page == checked.position.page, try Array(hinted.key) == sorted[index]
      else { return true }
      if step == 1 { direction = -direction }
      _ = (try hinted.step(direction), try checked.step(direction))
      index += direction
    }
    return false
  }
}

struct SeekHintsTests {
  private static let pageSizes = [PageGeometry.pageSizeMin, 4096]

  /// Existing keys use the hints of gets, and a mixture uses the table for seeks.
  @Test(arguments: pageSizes, seeds(3)) func wrongHintsChangeNoSeekAndNoLaterStep(pageSize: Int, seed: UInt64) throws {
    let tied = try TiedTree(pageSize: pageSize, seed: seed)
    var random = SeededGenerator(seed)
    for isMixed in [false, true] {
      try tied.database.withSnapshot { (snapshot) throws in
        let view = snapshot.tree(tied.tree)
        let probes = isMixed ? tied.probes : tied.entries.keys.sorted(by: lexicographic)
        for round in 0..<UInt64(4) {
          for words in [view.hintWords, view.seekHintWords] { words.update(repeating: 0) }
          #expect(try wrongSeeks(view, probes, tied.entries, seed: seed + round) == 0)
          #expect((isMixed ? view.seekHintWords : view.hintWords).count { $0 != 0 } > 100)
          view.scrambleHints(&random)
          #expect(try wrongSeeks(view, probes, tied.entries, seed: seed + round) == 0, "seed \(seed)")
        }
      }
    }
  }

  @Test(arguments: pageSizes, seeds(3))
  func seeksInOldAndNewSnapshotsShareHintsBesideAWriter(pageSize: Int, seed: UInt64) throws {
    var tied = try TiedTree(pageSize: pageSize, seed: seed)
    let (database, tree, probes, old) = (tied.database, tied.tree, tied.probes, tied.entries)
    let handle = try database.makeReader()
    defer { handle.free() }
    nonisolated(unsafe) let pinned = handle.pin().tree(tree)
    let correct = Atomic(0)
    let reader = TestThread {
      for round in 0..<UInt64(6) where (try? wrongSeeks(pinned, probes, old, seed: round)) == 0 {
        correct.add(1, ordering: .relaxed)
      }
    }
    defer {
      reader.join()
      let rounds = correct.load(ordering: .relaxed)
      #expect(rounds == 6 && pinned.seekHintWords.contains { $0 != 0 }, "seed \(seed)")
    }
    for _ in 0..<5 {
      try tied.edit(300)
      let wrong = try database.withSnapshot { try wrongSeeks($0.tree(tree), probes, tied.entries, seed: seed) }
      #expect(wrong == 0, "seed \(seed)")
    }
  }

  /// 4,000 keys in groups of 10, whose separators tie.
  private func withIndex(_ body: (TreeView, _ keys: [[UInt8]]) throws -> Void) throws {
    let directory = try TemporaryDirectory()
    let database = try Database.open(directory.file("db"))
    let keys = (0..<4000).map { $0 * 1499 % 4000 }.map { Array("\($0 / 2000)-shared-by-many-\($0 / 10)/\($0)".utf8) }
    try database.write { batch in
      let tree = try batch.openTree("t")
      for key in keys { try batch.put(tree, key, [UInt8](repeating: 0, count: 80)) }
    }
    try database.withSnapshot { try body($0.tree(TreeID(0)), keys) }
  }

  private func seek(_ keys: [[UInt8]], in view: TreeView) throws {
    for key in keys {
      var cursor = view.cursor()
      try key.withUnsafeBytes { _ = try cursor.seek($0) }
    }
  }

  @Test func absentKeysThatNeverRepeatLeaveTheHintsOfGetsAndStoreFewOfTheirOwn() throws {
    try withIndex { view, keys in
      _ = (view.hintWords, view.seekHintWords)
      for _ in 0..<3 { for key in keys { _ = try view.value(key) } }
      let before = Array(view.hintWords)
      for round in 0..<UInt8(4) { try seek(keys.map { $0 + [round] }, in: view) }
      #expect(before.count { $0 != 0 } > 3600 && zip(before, view.hintWords).count { $0 != $1 } < 8)
      // The sample has 1,000 of them.
      #expect(view.finger?.pointee.seeks.policy.hintsPay == false && view.seekHintWords.count { $0 != 0 } < 2000)
    }
  }

  @Test func prefixesThatRepeatGetHintsAgainAfterKeysThatDidNot() throws {
    try withIndex { view, keys in
      try seek(keys.map { $0 + [0] }, in: view)
      try #require(view.finger?.pointee.seeks.policy.hintsPay == false)
      view.seekHintWords.update(repeating: 0)
      try seek(keys.map { Array($0.prefix { $0 != UInt8(ascii: "/") }) }, in: view)
      // A prefix at the start of a leaf has none.
      #expect(view.finger?.pointee.seeks.policy.hintsPay == true && 300...400 ~= view.seekHintWords.count { $0 != 0 })
      #expect(view.hintWords.allSatisfy { $0 == 0 })
    }
  }

  @Test func aFewFrequentKeysOutsideTheSampleGetHints() {
    var policy = SeekPolicy()
    for _ in 0..<100 { _ = policy.note(NT_SEEK_DONE | NT_SEEK_IN_SAMPLE) }
    #expect(!policy.hintsPay)
    for _ in 0..<2000 { _ = policy.note(NT_SEEK_DONE) }
    #expect(policy.hintsPay)
  }

  @Test func existingKeysWithSmallEntriesUseHintsOnlyForTiesInASmallTree() {
    var policy = SeekPolicy()
    func skips(_ outcome: Int, isSmall: Bool, entries: UInt64) -> Bool {
      policy.note(outcome, hasSmallEntries: isSmall, treeEntries: entries)
      return policy.skipsHints
    }
    #expect(skips(0, isSmall: true, entries: 1000) && skips(NT_SEEK_MET_TIE, isSmall: true, entries: 1 << 20))
    #expect(!skips(0, isSmall: false, entries: 1 << 20) && !skips(NT_SEEK_MET_TIE, isSmall: true, entries: 1000))
    for _ in 0..<20 { _ = policy.note(NT_SEEK_ABSENT) }
    #expect(!skips(0, isSmall: true, entries: 1 << 20))
  }

  @Test(arguments: [(10, false), (3, true)]) func theShareOfAbsentKeysChoosesTheTable(period: Int, isOwn: Bool) {
    var policy = SeekPolicy()
    let changes = (0..<1000).count { policy.note(NT_SEEK_DONE | ($0 % period == 0 ? NT_SEEK_ABSENT : 0)) }
    #expect(policy.meetsAbsentKeys == isOwn && changes == (isOwn ? 1 : 0))
    for _ in 0..<100 { _ = policy.note(NT_SEEK_DONE) }
    #expect(!policy.meetsAbsentKeys)
  }
}
