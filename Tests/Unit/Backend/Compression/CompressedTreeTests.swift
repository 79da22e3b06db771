// Compressed trees against a model, their names, when they train, and which dictionaries a reader or the writer uses.

import Synchronization
import Testing

@testable import NeedletailBackend
@testable import NeedletailSimulator

private struct Rollback: Error {}

/// Random edits of trees of both forms.
private struct TreesModel {
  struct Tree {
    let isCompressed: Bool
    var topic = 0
    var rows = TextRows()
  }

  /// With its suffix, a name of 28 bytes still has its own root. Swift's `==` equates the last two.
  static let names =
    ["a", "b", "c", "z", "a\0", "a\0\u{1}"] + [28, 29, 32, 700].map { String(repeating: "n", count: $0) } + [
      "\u{E9}", "e\u{301}",
    ]
  /// In the order of `names`.
  var trees = [Tree?](repeating: nil, count: names.count)

  mutating func edit(_ update: borrowing Update, _ random: inout SeededGenerator) throws {
    let i = random.below(trees.count)
    let name = Self.names[i]
    var tree = trees[i] ?? Tree(isCompressed: random.chance(75))
    // An existing tree keeps its form.
    let handle = try update.anyTree(name, createsCompressed: trees[i] == nil ? tree.isCompressed : random.chance(50))
    trees[i] = tree
    switch random.below(16) {
    case 0:
      try update.dropTree(name)
      return trees[i] = nil
    case 1, 2:
      let other = random.below(trees.count)
      do { try update.renameTree(name, to: Self.names[other]) } catch {
        guard error == .treeExists(Self.names[other]), trees[other] != nil else { throw error }
        return
      }
      guard trees[other] == nil else { throw Difference("a rename has replaced a tree") }
      return trees.swapAt(i, other)
    case 3:
      try update.deleteAll(in: handle)
      tree.rows = [:]
    case 4:
      let (from, to) = random.pick([("", "a"), ("1", "2"), ("2", "7")])
      _ = try update.delete(from: from, to: to, in: handle)
      tree.rows = tree.rows.filter { !(from..<to ~= $0.key) }
    case 5, 6:
      let key = "\(random.below(30))"
      _ = try update.delete(key, in: handle)
      tree.rows[key] = nil
    case 7 where tree.isCompressed, 8 where tree.isCompressed:
      (tree.topic, tree.rows) = (random.below(100), [:])
      try update.refill(name, topic: tree.topic, with: [:])
      fallthrough
    default:
      if tree.isCompressed, random.chance(20) {
        try update.makeTrainingDue(in: name, at: 4000)
        tree.topic += 1
      }
      for _ in 0..<1 + random.below(8) {
        let length = random.below(random.pick([3, 300, 300, 9000]))
        let body = random.chance(80) ? random.text(length, topic: tree.topic) : random.bytes(length)
        let row = ["\(random.below(30))": random.chance(10) ? [0xC1] + body : body]
        try update.set(row, in: name)
        tree.rows = tree.rows.adding(row)
      }
    }
    trees[i] = tree
    try update.compare(tree.rows, in: name)
  }

  func forEachTree(_ body: (String, Tree) throws -> Void) rethrows {
    for case (let name, let tree?) in zip(Self.names, trees) { try body(name, tree) }
  }

  func check(_ database: Database, others: [String]) throws {
    var names = others
    let statistics = try database.treeStatistics()
    try forEachTree { name, tree in
      names.append(name)
      try database.compare(tree.rows, in: name)
      let found = try #require(statistics.first { $0.name.utf8.elementsEqual(name.utf8) })
      try #require(found.isCompressed == tree.isCompressed && found.entries == tree.rows.count)
      try #require(found.uncompressedValueBytes == tree.rows.values.reduce(0) { $0 + $1.count })
    }
    let listed = try database.read { try $0.treeNames() }
    try #require(
      listed.count == names.count && Set(listed.map { [UInt8]($0.utf8) }) == Set(names.map { [UInt8]($0.utf8) }))
    try #require(statistics.map(\.name) == listed)
    try database.withSnapshot { try $0.checkDictionaryEntries() }
  }
}

struct CompressedTreeTests {
  /// With 44 other trees, the roots run out during the test. With 50, the tree of dictionaries is packed too.
  @Test(arguments: [0, 44, 50], seeds(2)) func randomEditsMatchAModel(otherTrees: Int, seed: UInt64) throws {
    var random = SeededGenerator(seed &* 64 &+ UInt64(otherTrees))
    let (store, pageSize, spills) = (SimulatedPageStore(capacity: 64 << 20), random.pick([512, 4096]), seed % 2 == 0)
    store.poisonsReleased = true
    var database = try Database.simulated(store, pageSize: pageSize, spills: spills)
    let others = (0..<otherTrees).map { "other \($0)" }
    try database.update(.published) { update in for name in others { try update.put("k", "v", in: update.tree(name)) } }
    var (model, old) = (TreesModel(), (pin: Pinned, model: TreesModel)?.none)
    for round in 1...80 {
      var edited = model
      do {
        try database.update(random.pick([.published, .durable])) { update in
          for _ in 0..<1 + random.below(6) { try edited.edit(update, &random) }
          if random.chance(25) { throw Rollback() }
        }
        model = edited
      } catch is Rollback {}
      try model.check(database, others: others)
      guard round % 10 == 0 else { continue }
      if let (pin, model) = old.take() { try model.forEachTree { try pin.view.compare($1.rows, in: $0) } }
      if round % 20 == 10 {
        // That moves pages from under the trees that the readers and the writer have kept.
        _ = try database.shrink()
        try model.check(database, others: others)
      }
      try database.expectSound()
      if round % 40 == 0 {
        database.close()
        database = try Database.simulated(store, pageSize: pageSize, spills: spills)
      }
      old = (try Pinned(database), model)
    }
    try database.update(.published) { update in for name in TreesModel.names { try update.dropTree(name) } }
    #expect(try database.withSnapshot { try $0.storedTreeNames().sorted() } == others.sorted())
    #expect(store.violations == [])
  }

  // MARK: Names

  @Test(arguments: compressedNames) func callsThatReturnViewsRejectACompressedTree(name: String) throws {
    let database = try Database.simulated()
    let plain = try database.update(.published) { try $0.tree(name) }
    try database.read { _ = try $0.tree(name) }
    try database.update(.published) { update in
      try update.dropTree(name)
      try update.refill(name, topic: 0, with: textRows(0..<5))
    }
    let error = DatabaseError.compressedTree(name)
    #expect(throws: error) { try database.read { _ = try $0.tree(name) } }
    #expect(throws: error) { try database.update { try $0.tree(name) } }
    #expect(throws: error) { try database.update { try $0.get("0", in: plain) } }
    #expect(throws: error) { try database.update { try $0.put("0", "plain", in: plain) } }
    #expect(throws: error) { try database.update { _ = try $0.cursor(in: plain) } }
    try database.compare(textRows(0..<5), in: name)
  }

  @Test(arguments: compressedNames + ["", "missing"]) func noCallAcceptsAStoredName(name: String) throws {
    let database = try Database.simulated()
    try database.update(.published) { update in
      for name in compressedNames { try update.refill(name, topic: 0, with: textRows(0..<5)) }
      _ = try update.tree("plain")
    }
    let stored = name + CompressedName.suffix
    let error = DatabaseError.treeName(stored)
    #expect(throws: error) { try database.read { _ = try $0.tree(stored) } }
    #expect(throws: error) { try database.read { try $0.decoded("0", in: stored) } }
    #expect(throws: error) { try database.update { try $0.tree(stored) } }
    #expect(throws: error) { try database.update { try $0.anyTree(stored, createsCompressed: true) } }
    #expect(throws: error) { try database.update { try $0.dropTree(stored) } }
    #expect(throws: error) { try database.update { try $0.renameTree(stored, to: "new") } }
    #expect(throws: error) { try database.update { try $0.renameTree("plain", to: stored) } }
    #expect(throws: error) { try database.update { try $0.renameTree("t", to: stored) } }
  }

  @Test func theEmptyNameDoesNotReachTheDictionariesAndTheLongestLeavesRoomForTheSuffix() throws {
    let database = try Database.simulated()
    let longest = String(repeating: "n", count: treeNameMax - 3)
    try database.update(.published) { try $0.refill(longest, topic: 0, with: textRows(0..<5)) }
    #expect(throws: DatabaseError.noSuchTree("")) { try database.read { _ = try $0.tree("") } }
    #expect(try database.update { try $0.dropTree("") || $0.renameTree("", to: "new") } == false)
    for name in ["", longest + "n"] {
      #expect(throws: DatabaseError.treeName(name)) { try database.update { try $0.set([:], in: name) } }
      #expect(throws: DatabaseError.treeName(name)) { try database.update { try $0.renameTree(longest, to: name) } }
    }
    try database.compare(textRows(0..<5), in: longest)
  }

  @Test(arguments: compressedNames) func statisticsShowBothSizesAndTheDictionary(name: String) throws {
    let database = try Database.simulated(pageSize: 512)
    try database.update(.published) { try $0.refill(name, topic: 0, with: textRows(0..<50)) }
    let (values, entries) = try database.withSnapshot {
      (try $0.storedEntries(of: name + CompressedName.suffix), try $0.storedEntries(of: CompressedName.suffix))
    }
    let all = try database.treeStatistics()
    try #require(all.map(\.name) == [name])
    #expect(all[0].isCompressed && all[0].entries == 50 && all[0].uncompressedValueBytes == 10_000)
    #expect(all[0].valueBytes == values.reduce(0) { $0 + $1.value.count } && all[0].valueBytes < 5000)
    #expect(all[0].dictionaryBytes == entries[1].value.count)
    #expect(all[0].overflowPages == (all[0].dictionaryBytes + 511) / 512)
  }

  // MARK: A dictionary's number is used again

  @Test(arguments: compressedNames) func theWriterForgetsTheDictionaryOfAnAbortedUpdate(name: String) throws {
    let database = try Database.simulated()
    var rows = TextRows()
    try database.update(.published) { try $0.refill(name, topic: 0, with: rows) }
    // An aborted update and its successor have the same transaction number.
    #expect(throws: Rollback.self) {
      try database.update(.published) { update in
        try update.refill(name, topic: 1, with: textRows(0..<5, topic: 1))
        throw Rollback()
      }
    }
    rows = textRows(0..<5).adding(textRows(5..<10, topic: 1))
    try database.update(.published) { try $0.set(rows, in: name) }
    try database.compare(rows, in: name)
    #expect(try database.dictionariesInUse(by: name) == [0, 1])
  }

  @Test(arguments: compressedNames) func eachSnapshotUsesItsOwnDictionaryAfterATreeIsClearedAndTrainedAgain(
    name: String
  )
    throws
  {
    let store = SimulatedPageStore()
    store.poisonsReleased = true
    let database = try Database.simulated(store)
    func refill(_ topic: Int) throws {
      try database.update { try $0.refill(name, topic: topic, with: textRows(0..<5, topic: topic)) }
    }
    try refill(0)
    try database.read { loaded in
      try loaded.compare(textRows(0..<5), in: name)
      try database.read { unused in
        // The database's cache drops unused dictionaries once it has 32.
        for topic in 1...40 {
          try refill(topic)
          #expect(try database.dictionariesInUse(by: name) == [1])
          try database.compare(textRows(0..<5, topic: topic), in: name)
        }
        try database.update { _ = try $0.dropTree(name) }
        try unused.compare(textRows(0..<5), in: name)
      }
      try loaded.compare(textRows(0..<5), in: name)
    }
  }

  /// A reader and the writer forget dropped trees once they know eight.
  @Test func treesThatComeAndGoDoNotDisturbOneThatStays() throws {
    let database = try Database.simulated()
    try database.update(.published) { try $0.refill("stays", topic: 0, with: textRows(0..<3)) }
    for i in 1...30 {
      try database.update(.published) { update in
        try update.dropTree("\(i - 1)")
        try update.refill("\(i)", topic: i, with: textRows(0..<3, topic: i))
        try update.compare(textRows(0..<3), in: "stays")
      }
      try database.compare(textRows(0..<3, topic: i), in: "\(i)")
      try database.compare(textRows(0..<3), in: "stays")
    }
  }

  // MARK: Other processes and threads

  @Test(arguments: compressedNames) func aSharedReaderFollowsNewDictionaries(name: String) throws {
    let fixture = try SharedFixture()
    var writer = try fixture.writer()
    let reader = try fixture.reader()
    for topic in [0, 2, 4] {
      var rows = textRows(0..<20, topic: topic)
      try writer.update(.published) { try $0.refill(name, topic: topic, with: rows) }
      try reader.compare(rows, in: name)
      let added = textRows(20..<23, length: 20_000, topic: topic + 1)
      try writer.update(.published) { update in
        try update.makeTrainingDue(in: name)
        try update.set(added, in: name)
      }
      rows = rows.adding(added)
      try reader.compare(rows, in: name)
      #expect(try reader.dictionariesInUse(by: name).isSuperset(of: [1, 2]))
      writer.close()
      writer = try fixture.writer()
      try reader.compare(rows, in: name)
    }
  }

  @Test func writersThatTakeTurnsUseEachOthersDictionaries() throws {
    let fixture = try SharedFixture()
    let writers = [try fixture.turnTaker(), try fixture.turnTaker()]
    for topic in 0..<4 {
      let (first, second) = (textRows(0..<5, topic: topic), textRows(5..<10, topic: topic))
      try writers[topic % 2].update(.published) { try $0.refill("t", topic: topic, with: first) }
      try writers[1 - topic % 2].update(.published) { try $0.set(second, in: "t") }
      for writer in writers { try writer.compare(first.adding(second), in: "t") }
      #expect(try writers[0].dictionariesInUse(by: "t") == [1])
    }
  }

  @Test func readersBesideAWriterThatTrainsDecodeEveryValue() throws {
    let directory = try TemporaryDirectory()
    let database = try Database.open(directory.file("db"), options(pageSize: 4096))
    let rounds = (0..<40).map { textRows(0..<8, length: 3000, topic: $0).adding(["round": [UInt8($0)]]) }
    try database.update(.published) { try $0.set(rounds[0], in: "t") }
    let isDone = Atomic(false)
    let failures = Mutex<[String]>([])
    let readers = (0..<3).map { _ in
      TestThread {
        do {
          repeat {
            try database.read { snapshot in
              guard let round = try snapshot.decoded("round", in: "t")?.first else { throw Difference("no round") }
              try snapshot.compare(rounds[Int(round)], in: "t")
            }
          } while !isDone.load(ordering: .relaxed)
        } catch { failures.withLock { $0.append("\(error)") } }
      }
    }
    let result = Result {
      for (round, rows) in rounds.enumerated() {
        try database.update(.published) { update in
          guard round % 2 == 1 else { return try update.refill("t", topic: round, with: rows) }
          try update.makeTrainingDue(in: "t")
          try update.set(rows, in: "t")
        }
      }
    }
    isDone.store(true, ordering: .relaxed)
    for reader in readers { reader.join() }
    try result.get()
    #expect(failures.withLock { $0 } == [])
  }
}

struct TrainingTests {
  /// The size at which a new tree trains.
  private let due = Int(DictionaryRecord().dueBytes)

  @Test(arguments: compressedNames) func oneLargeUpdateTrainsWhenThatIsDueAndAgainAtFourTimesTheSize(name: String)
    throws
  {
    let database = try Database.simulated(SimulatedPageStore(capacity: 64 << 20))
    var (rows, trainedAt) = (TextRows(), [Int]())
    try database.update(.published) { update in
      // Its neighbours in the container must not count.
      for other in ["a", "z"] {
        try update.put("k", [UInt8](repeating: 1, count: 2 << 20), in: update.tree(other + compressedNames[1]))
        try update.set([:], in: name)
      }
      for i in 0..<1500 {
        let row = textRows(i..<i + 1, length: due / 256)
        try update.set(row, in: name)
        rows.merge(row) { $1 }
        if try update.compressedTree(named: name)?.pointee.record?.count != trainedAt.count { trainedAt.append(i + 1) }
      }
    }
    try #require(trainedAt.count == 2)
    // The writer estimates the size after each eighth of what is due.
    #expect(256...290 ~= trainedAt[0] && 4 * trainedAt[0]...5 * trainedAt[0] ~= trainedAt[1])
    #expect(try database.dictionariesInUse(by: name) == [0, 1, 2])
    try database.compare(rows, in: name)
  }

  @Test func processesThatEachMakeOnePutTrainToo() throws {
    let store = SimulatedPageStore()
    var (rows, isTrained) = (TextRows(), false)
    while !isTrained, rows.count < 400 {
      let database = try Database.simulated(store)
      defer { database.close() }
      let row = textRows(rows.count..<rows.count + 1, length: due / 128)
      try database.update { try $0.set(row, in: "t") }
      rows.merge(row) { $1 }
      isTrained = try database.dictionaryCount(of: "t") == 1
    }
    #expect(isTrained && rows.count >= 128)
    try Database.simulated(store).compare(rows, in: "t")
  }

  @Test func overwritingTrainsOnlyIfTheValuesGrow() throws {
    let database = try Database.simulated()
    for _ in 0..<8 { try database.update { try $0.set(textRows(0..<200, length: due / 500), in: "t") } }
    #expect(try database.dictionaryCount(of: "t") == 0)
    let rows = textRows(0..<200, length: due / 100)
    try database.update { try $0.set(rows, in: "t") }
    #expect(try database.dictionariesInUse(by: "t") == [0, 1])
    try database.compare(rows, in: "t")
  }

  @Test(arguments: seeds(1)) func randomValuesGetNoDictionaryAndTheNextAttemptWaitsForGrowth(seed: UInt64) throws {
    let database = try Database.simulated()
    var random = SeededGenerator(seed)
    let rows = Dictionary(uniqueKeysWithValues: (0..<320).map { ("\($0)", random.bytes(due / 256)) })
    try database.update { try $0.set(rows, in: "t") }
    let record = try database.withSnapshot { try $0.dictionaryRecord(of: "t") }
    #expect(record.count == 0 && record.dueBytes >= 4 * due)
    try database.withSnapshot { try $0.checkDictionaryEntries() }
    try database.compare(rows, in: "t")
  }

  @Test func aTreeStopsTrainingAtFifteenDictionariesAndARenameMovesThemAll() throws {
    let database = try Database.simulated()
    var rows = TextRows()
    for topic in 0..<17 {
      let added = textRows(2 * topic..<2 * topic + 2, length: 8000, topic: topic)
      try database.update(.published) { update in
        try update.set([:], in: "t")
        try update.makeTrainingDue(in: "t")
        try update.set(added, in: "t")
      }
      rows = rows.adding(added)
    }
    #expect(try database.dictionariesInUse(by: "t") == Set(0...15))
    try database.update(.published) { _ = try $0.renameTree("t", to: compressedNames[1]) }
    try database.compare(rows, in: compressedNames[1])
    try database.withSnapshot { try $0.checkDictionaryEntries() }
  }

  @Test func onlyAnEmptyCompressedTreeAcceptsASample() throws {
    let (database, sample) = (try Database.simulated(), try TrainingSample(topic: 1))
    try database.update(.published) { update in
      try update.refill("filled", topic: 0, with: textRows(0..<5))
      _ = try update.tree("plain")
    }
    for name in ["filled", "plain", "missing"] {
      #expect(try !database.update { try $0.train(emptyTree: name, on: sample) })
    }
    try database.compare(textRows(0..<5), in: "filled")
  }
}
