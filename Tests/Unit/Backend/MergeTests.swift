// Cursors that delete and put their way through a tree, across merges, splits and spills.

import Testing

@testable import NeedletailBackend
@testable import NeedletailSimulator

/// Updates that refill a tree and then walk through it, compared with a model.
private final class Walks {
  enum Move: CaseIterable {
    case next, previous, first, last
  }

  let store = SimulatedPageStore()
  let database: Database
  var random: SeededGenerator
  /// The committed state, and that of the open update.
  private(set) var (state, next) = (ModelState(), ModelState())
  /// The states that updates have tried to commit.
  var commits: [ModelState] = []
  /// The edits that have failed on a full disk without failing their update.
  private(set) var rejectedEdits = 0
  private let (name, size): (String, Int)
  private var entries: [[UInt8]: [UInt8]] {
    get { next.trees[name] ?? [:] }
    _modify { yield &next.trees[name, default: [:]] }
  }

  init(seed: UInt64, size: Int, isPacked: Bool = false, dirtyPages: Int? = nil) throws {
    var options = options(pageSize: 512)
    options.batchBytes = dirtyPages.map { $0 * 512 }
    store.poisonsReleased = true
    database = try Database(store: store, path: "walks", options: options)
    (random, name, self.size) = (SeededGenerator(seed), String(repeating: "t", count: isPacked ? 40 : 1), size)
  }

  func refill() throws {
    let shapes = (0..<2).map { _ in KeyShape.allCases[random.below(KeyShape.allCases.count)] } + [.sharedPrefix]
    var keys = (min(entries.count, size - 1)..<size).map { _ in
      shapes[random.below(3)].key(random.below(5_000), keyMax: 104)
    }
    if random.below(3) > 0 { keys.sort(by: lexicographic) }
    if random.below(2) == 0 { keys.reverse() }
    try update { update, tree in
      for key in keys {
        let value = value()
        try update.put(key, value, in: tree)
        entries[key] = value
      }
    }
  }

  func walk(_ move: Move) throws {
    let (deletes, isForward) = ([60, 85, 100][random.below(3)], move == .next || move == .first)
    try update { update, tree in
      var ahead = entries.keys.sorted { isForward ? lexicographic($1, $0) : lexicographic($0, $1) }
      var cursor = try update.cursor(in: tree)
      var more = try isForward ? cursor.first() : cursor.last()
      for _ in 0..<size / 2 + random.below(size) {
        let key = try cursor.copiedKey()
        guard key == ahead.last, more == (key != nil) else { throw Difference("\(move) to \(key ?? [])") }
        guard let key else { break }
        guard try cursor.value() == entries[key] else { throw Difference("value of \(key)") }
        try edit(key, cursor, update, tree, deletes: random.below(100) < deletes)
        try update.batch.checkTree(tree.place.id)
        if entries[key] == nil || move == .next || move == .previous { ahead.removeLast() }
        switch move {
        case .next: more = try cursor.next()
        case .previous: more = try cursor.previous()
        case .first: more = try cursor.first()
        case .last: more = try cursor.last()
        }
      }
    }
  }

  private func edit(
    _ key: [UInt8], _ cursor: borrowing UpdateCursor, _ update: borrowing Update, _ tree: TreeName, deletes: Bool
  ) throws {
    let new = deletes ? nil : value()
    do throws(DatabaseError) {
      let isDone =
        if let new { try cursor.put(new) } else {
          try random.below(8) > 0 ? cursor.delete() : update.delete(key, in: tree)
        }
      #expect(isDone)
      entries[key] = new
    } catch {
      guard case .noSpace = error, !update.batch.hasFailed else { throw error }
      rejectedEdits += 1
    }
  }

  private func value() -> [UInt8] {
    // With a limit on its size, the file has no space for the longest values.
    let length = random.below(16) > 0 ? random.below(90) : store.spaceLimit == store.size ? Int(store.size) : 700
    return [UInt8](repeating: UInt8(random.below(256)), count: length)
  }

  private func update(_ body: (borrowing Update, TreeName) throws -> Void) throws {
    defer { next = state }
    next.number += 1
    try database.update(.published) { update in
      try body(update, update.tree(name))
      update.batch.setWord(0, next.number)
      update.batch.setWord(7, next.number &* 3)
      commits.append(next)
    }
    state = next
    try database.expectSound()
  }
}

struct MergeTests {
  @Test(arguments: seeds(12)) func aCursorKeepsItsPlaceAcrossItsEdits(seed: UInt64) throws {
    let walks = try Walks(seed: seed, size: 300, isPacked: seed % 4 == 0, dirtyPages: seed % 3 == 0 ? 12 : nil)
    for move in Walks.Move.allCases.shuffled(using: &walks.random) {
      try walks.refill()
      try walks.walk(move)
    }
  }

  @Test(arguments: seeds(2)) func aCrashDuringATransactionOfCursorEditsRecoversAllOfItsEditsOrNone(seed: UInt64) throws
  {
    let walks = try Walks(seed: seed, size: 150, dirtyPages: 6)
    let explorer = CrashExplorer(seed: seed, pageSize: 512)
    for move in [Walks.Move.next, .previous] {
      try walks.refill()
      try walks.database.sync()
      let before = walks.state
      // At the deepest level, the explorer does not crash the recoveries too.
      explorer.watch(walks.store, level: 3) { [before] + walks.commits }
      walks.commits = []
      try walks.walk(move)
      try walks.database.sync()
      walks.store.observer = nil
      explorer.explore(walks.store, level: 3, nil, [walks.state])
    }
    #expect(explorer.failure == nil && explorer.images > 10)
  }

  @Test func aCursorEditRejectedByAFullDiskLeavesTheCursorAtItsPosition() throws {
    let walks = try Walks(seed: 1, size: 300, dirtyPages: 12)
    for move in Walks.Move.allCases + Walks.Move.allCases {
      try walks.refill()
      let unlimited = exchange(&walks.store.spaceLimit, with: walks.store.size)
      try walks.walk(move)
      walks.store.spaceLimit = unlimited
      try walks.database.compare(walks.state)
    }
    #expect(walks.rejectedEdits > 0)
  }

  @Test(arguments: seeds(4)) func aFullDiskDuringAnUpdateRollsBackAllOfItsCursorEdits(seed: UInt64) throws {
    let walks = try Walks(seed: seed, size: 200, dirtyPages: 4)
    var failures = 0
    for move in Walks.Move.allCases + Walks.Move.allCases {
      try walks.refill()
      // Exactly one write fails. A failed growth would not do, because deletions continue without it.
      var writesLeft = 1 + walks.random.below(3)
      walks.store.observer = { [unowned store = walks.store] in
        guard case .write = $0 else { return }
        writesLeft -= 1
        store.isFull = writesLeft == 0
      }
      let before = failures
      do { try walks.walk(move) } catch is DatabaseError { failures += 1 }
      // A walk that deletes every entry writes nothing.
      #expect((failures > before) == (writesLeft < 0))
      (walks.store.observer, walks.store.isFull) = (nil, false)
      try walks.database.compare(walks.state)
      try walks.database.expectSound()
    }
    #expect(failures > 0)
    try walks.walk(.next)
  }

  /// The first leaf has the tree's short prefix, so it cannot take the entries of its full neighbour.
  @Test func deletingKeysInAscendingOrderLeavesNoEmptyPagesBehind() throws {
    let database = try Database(store: SimulatedPageStore(), path: "queue", options: options(pageSize: 512))
    func key(_ i: Int) -> [UInt8] { [UInt8](repeating: 7, count: 20) + [UInt8(i >> 8), UInt8(i & 255)] }
    try database.write { batch in
      let tree = try batch.openTree("t")
      for key in [[255], key(0xFFFF)] + (0..<20_000).map(key) { try batch.put(tree, key, [1, 2, 3, 4]) }
      for i in 0..<20_000 { #expect(try batch.delete(tree, key(i))) }
      #expect(try batch.checkTree(tree).leafPages == 1)
      for key in [[255], key(0xFFFF)] { #expect(try batch.delete(tree, key)) }
    }
    #expect(database.statistics.liveBytes == 0)
  }

  @Test func anUnderfullLeafMergesWithBothNeighbours() throws {
    let database = try Database(store: SimulatedPageStore(), path: "both", options: options(pageSize: 512))
    try database.write { batch in
      let tree = try batch.openTree("t")
      // Ascending puts leave 13 of these entries in each leaf.
      let leaves = stride(from: 0, to: 78, by: 13).map { (first: UInt8) in [UInt8](first..<first + 13) }
      for key in leaves.joined() { try batch.put(tree, [key], [UInt8](repeating: 1, count: 24)) }
      // Two leaves keep one entry each. The leaf between them keeps two large ones, and so is not underfull.
      for key in leaves[1][1...] + leaves[3][1...] + leaves[2][7...] { #expect(try batch.delete(tree, [key])) }
      for key in leaves[2][..<2] { try batch.put(tree, [key], [UInt8](repeating: 1, count: 83)) }
      for key in leaves[2][2..<7] { #expect(try batch.delete(tree, [key])) }
      #expect(try batch.checkTree(tree).leafPages == leaves.count)
      #expect(try batch.delete(tree, [leaves[2][0]]))
      #expect(try batch.checkTree(tree).leafPages == leaves.count - 2)
    }
  }

  /// The pages at the start of each queue have a short prefix, so they stay when they are empty.
  @Test func shrinkingTheFileSucceedsWhenDeletionsHaveLeftPagesWithoutKeysInATree() throws {
    let database = try Database(store: SimulatedPageStore(), path: "keyless", options: options(pageSize: 512))
    func key(_ queue: Int, _ i: Int) -> [UInt8] {
      [UInt8](repeating: UInt8(queue), count: 60) + [UInt8(i >> 8), UInt8(i & 255)]
    }
    try database.write { batch in
      for i in 0..<60 { try batch.put(batch.openTree("filler"), key(0, i), [UInt8](repeating: 1, count: 100_000)) }
    }
    try database.write { batch in
      let tree = try batch.openTree("t")
      try batch.put(tree, [255], [1])
      for queue in 0..<20 { for i in 0..<2_000 { try batch.put(tree, key(queue, i), [1]) } }
      for queue in 0..<20 { for i in 0..<700 + 7 * queue { #expect(try batch.delete(tree, key(queue, i))) } }
    }
    try database.write { batch in _ = try batch.deleteRange(batch.openTree("filler"), from: nil, to: nil) }
    #expect(try database.shrink().outcome == .shrunk)
    try database.expectSound()
  }

  @Test func aCorruptValueCanBeDeletedOrReplaced() throws {
    let patient = try Patient(pageSize: 512)
    let keys = patient.entries.filter { $0.value.count > 512 }.keys.sorted(by: lexicographic)
    for id in patient.runs { patient.edit(id) { $0.assumingMemoryBound(to: UInt8.self)[0] ^= 0x20 } }
    let database = try patient.open()
    let (tree, old) = (try #require(database.tree(named: "t")), try database.makeReader())
    defer { old.free() }
    let before = old.pin()
    try database.write { batch in
      #expect(try batch.delete(tree, keys[0]))
      try batch.put(tree, keys[1], [1])
      _ = try batch.deleteRange(tree, from: nil, to: nil)
    }
    try database.expectSound()
    // Freeing a value must not mark it as verified.
    for key in keys { #expect(throws: DatabaseError.self) { try before.tree(tree).value(key) } }
  }
}
