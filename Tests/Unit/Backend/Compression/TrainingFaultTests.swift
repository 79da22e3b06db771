// Crashes, full disks and a lack of memory while a compressed tree trains.

import Synchronization
import Testing

@testable import NeedletailBackend
@testable import NeedletailSimulator

struct TrainingFaultTests {
  // MARK: Crashes

  /// The image must hold one of the states, and accept a put.
  private func verify(_ image: SimulatedPageStore, _ name: String, isOneOf states: [TextRows]) throws {
    let database = try Database.simulated(image)
    defer { database.close() }
    let count = try database.treeStatistics().first?.entries ?? 0
    guard let rows = states.first(where: { $0.count == count }) else { throw Difference("\(count) entries") }
    try database.withSnapshot { try $0.checkDictionaryEntries() }
    try database.expectSound()
    try database.update(.published) { try $0.set(textRows(99..<100), in: name) }
    try database.compare(rows.adding(textRows(99..<100)), in: name)
  }

  @Test(arguments: [Durability.durable, .published], seeds(4))
  func aCrashAtAnyDiskOperationLeavesEveryValueWithItsDictionary(durability: Durability, seed: UInt64) throws {
    let (store, name) = (SimulatedPageStore(), compressedNames[Int(seed % 2)])
    store.poisonsReleased = true
    let database = try Database.simulated(store, spills: seed % 4 >= 2)
    var (random, states) = (SeededGenerator(seed), [textRows(0..<3)])
    try database.update { try $0.set(states[0], in: name) }
    var (images, failure) = (0, String?.none)
    func explore() {
      let cuts = SimulatedPageStore.Survival.allCases.map { store.powerCut($0, using: &random) }
      for image in cuts + [store.processCrash()] where failure == nil {
        images += 1
        do { try verify(image, name, isOneOf: states) } catch { failure = "operation \(store.operations): \(error)" }
      }
    }
    store.observer = { _ in explore() }
    defer { store.observer = nil }
    // Two puts train a dictionary each. Then the tree is cleared, and a third dictionary replaces the first.
    for topic in 0..<3 {
      let added = textRows(10 * topic + 10..<10 * topic + 12, length: 9000, topic: topic)
      states.append(topic < 2 ? states[0].adding(added) : added)
      try database.update(durability) { update in
        guard topic < 2 else { return try update.refill(name, topic: topic, with: added) }
        try update.makeTrainingDue(in: name)
        try update.set(added, in: name)
      }
      if durability == .published { try database.sync() }
      states.removeFirst()
      explore()
      #expect(try database.dictionaryCount(of: name) == [1, 2, 1][topic])
    }
    #expect(failure == nil && images > 50 && store.violations == [])
  }

  // MARK: Full disks

  private func fits(_ body: () throws -> Void) throws -> Bool {
    do { try body() } catch DatabaseError.noSpace { return false }
    return true
  }

  @Test func aPutThatFitsOnlyWithoutADictionarySucceedsAndTheTreeTrainsOnceThereIsSpace() throws {
    func open() throws -> (SimulatedPageStore, Database) {
      let store = SimulatedPageStore()
      store.spaceLimit = 2 << 20
      return (store, try Database.simulated(store))
    }
    var pages = 256..<512
    while pages.count > 1 {
      let (middle, database) = (pages.lowerBound + pages.count / 2, try open().1)
      let value = [UInt8](repeating: 1, count: middle * 4096)
      let isStored = try fits { try database.update { try $0.put("0", value, in: $0.tree("t")) } }
      pages = isStored ? middle..<pages.upperBound : pages.lowerBound..<middle
    }
    // The record takes a page more than a plain tree needs. With some number of spare pages, a dictionary would fit, but then
    // the commit would not.
    try #require(pages.lowerBound > 300)
    let rows = textRows(0..<1, length: (pages.lowerBound - 2) * 4096)
    for spare in 1...40 {
      let shorter = rows.mapValues { Array($0.dropLast(spare * 4096)) }
      let isStored = try fits { try open().1.update { try $0.set(shorter, in: "t") } }
      try #require(isStored, "\(spare) spare pages")
    }
    let (store, database) = try open()
    try database.update { try $0.set(rows, in: "t") }
    #expect(try database.dictionaryCount(of: "t") == 0)
    store.spaceLimit = .max
    let added = textRows(1..<3, length: 200_000)
    try database.update { try $0.set(added, in: "t") }
    #expect(try database.dictionariesInUse(by: "t") == [0, 1])
    try database.compare(rows.adding(added), in: "t")
  }

  /// The disk fills up after the update has trained.
  @Test(arguments: [false, true]) func aCommitWithoutSpaceTakesItsDictionaryWithIt(spills: Bool) throws {
    let store = SimulatedPageStore()
    let database = try Database.simulated(store, spills: spills)
    try database.update { try $0.set(textRows(0..<5), in: "t") }
    var random = SeededGenerator(1)
    let isStored = try fits {
      try database.update { update in
        try update.makeTrainingDue(in: "t")
        try update.set(textRows(5..<8, length: 9000), in: "t")
        guard try update.compressedTree(named: "t")?.pointee.record?.count == 1 else { throw Difference("not trained") }
        store.spaceLimit = store.size
        try update.set(["large": random.bytes(Int(store.size))], in: "t")
      }
    }
    #expect(!isStored)
    try database.update { try $0.set(textRows(5..<8), in: "t") }
    try database.compare(textRows(0..<5).adding(textRows(5..<8)), in: "t")
    #expect(try database.dictionaryCount(of: "t") == 0)
    try database.expectSound()
  }

  enum Removal: CaseIterable { case drop, clear, range, keysThenDrop, keysThenClear }

  @Test(arguments: Removal.allCases, [(0, false), (0, true), (1, false), (1, true)])
  func aTreeThatHasFilledTheDiskLosesNothingAndCanBeRemoved(removal: Removal, shape: (name: Int, spills: Bool)) throws {
    let (store, name) = (SimulatedPageStore(), compressedNames[shape.name])
    let database = try Database.simulated(store, spills: shape.spills)
    try database.update { try $0.refill(name, topic: 0, with: [:]) }
    store.spaceLimit = store.size
    var rows = TextRows()
    for count in [50, 1] {
      while true {
        let added = textRows(rows.count..<rows.count + count, length: 900, topic: 1)
        guard try fits({ try database.update { try $0.set(added, in: name) } }) else { break }
        rows.merge(added) { $1 }
      }
    }
    // The dictionary does not know this topic, so training has become due.
    let record = try database.withSnapshot { try $0.dictionaryRecord(of: name) }
    try #require(rows.count * 900 > record.dueBytes)
    try database.compare(rows, in: name)
    try database.update { update in
      let tree = try update.anyTree(name)
      // That copies every leaf, for which the file has no space.
      if removal == .keysThenDrop || removal == .keysThenClear {
        for i in stride(from: 0, to: rows.count, by: 2) { _ = try update.delete("\(i)", in: tree) }
      }
      switch removal {
      case .drop, .keysThenDrop: try update.dropTree(name)
      case .clear, .keysThenClear: try update.deleteAll(in: tree)
      case .range: _ = try update.delete(from: "0", to: "a", in: tree)
      }
    }
    #expect(try database.treeStatistics().allSatisfy { $0.entries == 0 && $0.dictionaryBytes == 0 })
    try database.withSnapshot { try $0.checkDictionaryEntries() }
    try database.update { try $0.set(textRows(0..<100), in: name) }
    try database.compare(textRows(0..<100), in: name)
    try database.expectSound()
  }

  // MARK: Memory

  /// Calls `body` with a newly opened database until it has seen each of its allocations fail. `check` follows each call.
  private func failEachAllocation(
    _ name: String, _ body: (Database) throws -> Void, check: (Database, _ hasThrown: Bool) throws -> Void
  ) throws {
    let store = SimulatedPageStore()
    let original = try Database.simulated(store)
    try original.update { update in
      try update.refill(name, topic: 0, with: textRows(0..<5))
      try update.makeTrainingDue(in: name)
    }
    original.close()
    for allocation in 1... {
      let database = try Database.simulated(store.processCrash())
      var hasThrown = false
      Allocation.failsAfter.store(allocation, ordering: .relaxed)
      defer { Allocation.failsAfter.store(0, ordering: .relaxed) }
      do { try body(database) } catch DatabaseError.outOfMemory { hasThrown = true }
      let hasFailed = Allocation.failsAfter.exchange(0, ordering: .relaxed) == 0
      try check(database, hasThrown)
      try database.expectSound()
      guard hasFailed else { return #expect(allocation > 2 && !hasThrown) }
    }
  }

  @Test(arguments: compressedNames) func aPutThatLacksMemoryToTrainSucceedsOrChangesNothing(name: String) throws {
    let (added, later) = (textRows(5..<6, length: 30_000, topic: 1), textRows(6..<8, length: 3000, topic: 1))
    var counts: [Int] = []
    try failEachAllocation(name) { database in
      try database.update(.published) { try $0.set(added, in: name) }
    } check: { database, hasThrown in
      let rows = textRows(0..<5).adding(hasThrown ? [:] : added)
      try database.compare(rows, in: name)
      if !hasThrown { counts.append(try database.dictionaryCount(of: name)) }
      try database.update(.published) { try $0.set(later, in: name) }
      try database.compare(rows.adding(later), in: name)
      try database.withSnapshot { try $0.checkDictionaryEntries() }
    }
    #expect(counts.contains(1) && counts.last == 2)
  }

  @Test(arguments: compressedNames) func aRenameThatLacksMemoryIsRolledBackEvenIfTheErrorIsCaught(name: String) throws {
    let newName = String(repeating: "n", count: 2000)
    var isRenamed = false
    try failEachAllocation(name) { database in
      isRenamed = try database.update(.published) { (try? $0.renameTree(name, to: newName)) == true }
    } check: { database, hasThrown in
      let current = isRenamed && !hasThrown ? newName : name
      #expect(try database.read { try $0.treeNames() } == [current])
      try database.compare(textRows(0..<5), in: current)
      try database.withSnapshot { try $0.checkDictionaryEntries() }
    }
  }

  @Test func aReadThatLacksMemorySucceedsWhenItIsRepeated() throws {
    try failEachAllocation("t") { database in
      try database.read { try $0.compare(textRows(0..<5), in: "t") }
    } check: { database, _ in
      try database.compare(textRows(0..<5), in: "t")
    }
  }
}
