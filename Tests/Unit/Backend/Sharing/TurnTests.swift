// Writers that take turns. python/tests has the tests with real processes.

import Glibc
import NeedletailSimulator
import NeedletailSystem
import TestSupport
import Testing

@testable import NeedletailBackend

extension Database {
  fileprivate func commit(generation: UInt8) throws {
    try write(generations: generation...generation)
    try sync()
  }

  fileprivate var hasTurn: Bool { withWriter { $0.turn.isHeld } }
}

@Suite struct TurnTests {
  @Test func alternatingWritersCommitConsecutiveTransactionsThatAllOfThemSee() throws {
    let fixture = try SharedFixture()
    let writers = try (0..<3).map { _ in try fixture.turnTaker() }
    try writers[0].commit(generation: 0)
    let first = writers[0].statistics.transaction
    for generation in 1...30 as ClosedRange<UInt8> {
      let writer = writers[Int(generation) / 2 % 3]
      try writer.commit(generation: generation)
      #expect(!writer.hasTurn && writer.statistics.transaction == first + UInt64(generation))
      #expect(try writers.map { try $0.generation } == [generation, generation, generation])
    }
    for writer in writers { writer.close() }
    #expect(try fixture.open().check().isClean)
  }

  /// A small tree's root keeps returning to the same few pages.
  @Test(arguments: seeds(2)) func aWriterSeesOtherWritersCommitsEvenWhenTheyReuseTheSamePages(seed: UInt64) throws {
    var random = SimulatedRandom(seed)
    let fixture = try SharedFixture()
    let writers = try (0..<3).map { _ in try fixture.turnTaker() }
    for number in 0..<150 {
      try random.pick(writers).write { batch in
        let tree = try batch.openTree("t")
        let count = try batch.view(tree).value([1])?.first ?? 0
        try batch.put(tree, [1], [count + 1])
        try batch.put(tree, [2, UInt8(number % 10)], [count + 1])
      }
      for writer in writers { try writer.sync() }
      let pin = try Pinned(writers[0])
      let tree = pin.view.tree(try #require(pin.view.tree(named: "t")))
      for last in max(0, number - 9)...number {
        try #require(tree.value([2, UInt8(last % 10)]) == [UInt8(last + 1)], "seed \(seed)")
      }
    }
  }

  @Test func aWriterThatOnlyOpensReadsAndSyncsLeavesTheFileUnchanged() throws {
    let fixture = try SharedFixture()
    try fixture.open().write(generations: 1...1)
    let before = try fixture.bytes
    let database = try fixture.turnTaker()
    #expect(try database.generation == 1 && fixture.open { $0.immutable = true }.generation == 1)
    try database.sync()
    database.close()
    #expect(try fixture.bytes == before)
  }

  /// Turns end cleanly, by an abort, and by a crash. Now and then a writer that does not take turns comes in between.
  @Test(arguments: seeds(6)) func pinnedSnapshotsStayUnchangedWhileAlternatingWritersCommitAbortOrCrash(seed: UInt64)
    throws
  {
    var random = SimulatedRandom(seed)
    let fixture = try SharedFixture()
    var writers = try (0..<3).map { _ in try fixture.turnTaker(crashes: true) }
    var pins: [(pin: Pinned, generation: UInt8)] = []
    let reader = try fixture.reader()
    for generation in 0..<60 as Range<UInt8> {
      let place = random.below(3)
      switch generation == 0 ? 9 : random.below(10) {
      case 0:
        try writers[place].write(generations: 200...200, random.pick([nil, .published]))
        writers[place].close()
        writers[place] = try fixture.turnTaker(crashes: true)
      case 1: try fixture.writer().write(generations: 201...201)
      case 2: try writers[place].beginWrite().abort()
      case 3: try writers[place].shrink()
      default: break
      }
      try writers[random.below(3)].commit(generation: generation)
      if random.chance(perMille: 400) { pins.append((try Pinned(random.pick(writers + [reader])), generation)) }
      if pins.count > 3 { pins.remove(at: random.below(pins.count)) }
      for (pin, generation) in pins { try #require(pin.generation == generation, "seed \(seed)") }
    }
    pins = []
    for database in writers + [reader] { database.close() }
    #expect(try fixture.open().check().isClean, "seed \(seed)")
  }

  /// A restart would hold back every used page at each turn, because some reader always has an older snapshot.
  @Test func shortLivedReadersDoNotGrowTheFileWhileWritersAlternate() throws {
    let fixture = try SharedFixture()
    let (writers, reader) = (try (0..<2).map { _ in try fixture.turnTaker() }, try fixture.reader())
    var (pins, sizes) = ([Pinned](), Set<UInt64>())
    for generation in 0..<120 as Range<UInt8> {
      try writers[Int(generation % 2)].commit(generation: generation)
      pins = pins.suffix(1) + [try Pinned(reader)]
      if generation >= 20 { sizes.insert(reader.statistics.fileBytes) }
    }
    #expect(sizes.count == 1)
  }

  @Test func takingOverTheWriteLockMakesThePreviousWritersUnsyncedCommitsDurable() throws {
    let fixture = try SharedFixture()
    let (first, second) = (try fixture.turnTaker(crashes: true), try fixture.turnTaker())
    try first.write(generations: 1...3)
    try second.beginWrite().abort()
    #expect(!first.hasTurn)
    first.close()
    second.close()
    #expect(try fixture.open().generation == 3)
  }

  @Test func aSyncMakesAnotherWritersCommitsDurableEvenWhileThatWriterHoldsTheWriteLock() throws {
    let fixture = try SharedFixture()
    let (first, second) = (try fixture.turnTaker(), try fixture.turnTaker())
    for generation in 1...3 as ClosedRange<UInt8> {
      try first.write(generations: generation...generation)
      let open = try first.beginWrite()
      defer { open.abort() }
      try second.sync()
      #expect(try fixture.generationAfterKill == generation)
      try first.checkpoint(force: true)
      #expect(first.hasTurn)
    }
    #expect(!first.hasTurn)
  }

  /// The checkpoint and its handover are then older than the commit, and readers still use both.
  @Test func theNextWriterContinuesFromAKilledWritersUnsyncedCommit() throws {
    let fixture = try SharedFixture()
    let (first, second) = (try fixture.turnTaker(crashes: true), try fixture.turnTaker())
    first.backgroundSync?.stop()
    try second.commit(generation: 1)
    let older = try Pinned(second)
    try first.write(generations: 2...2, .published)
    first.close()
    let newer = try Pinned(second)
    try second.beginWrite().abort()
    #expect(try second.generation == 2)
    for generation in 3...6 as ClosedRange<UInt8> { try second.commit(generation: generation) }
    #expect(try older.generation == 1 && newer.generation == 2)
  }

  @Test(arguments: [false, true]) func aSyncMakesAKilledWritersCommitsDurable(opensLater: Bool) throws {
    let fixture = try SharedFixture()
    let (first, early) = (try fixture.turnTaker(crashes: true), opensLater ? nil : try fixture.turnTaker())
    first.backgroundSync?.stop()
    try first.write(generations: 1...1, .published)
    first.close()
    let second = try early ?? fixture.turnTaker()
    try second.sync()
    #expect(try second.generation == 1 && second.turns?.store.syncs.load(ordering: .relaxed) == 1)
  }

  @Test func syncFailsIfAnotherWriterOfTheFileHasUnsyncedCommitsAndAFailedFdatasync() throws {
    let fixture = try SharedFixture()
    let (first, second) = (try fixture.turnTaker(crashes: true), try fixture.turnTaker())
    first.backgroundSync?.stop()
    try first.write(generations: 1...1)
    let open = try first.beginWrite()
    first.withWriter { $0.fail(.io(operation: "fdatasync", errno: EIO, offset: 0)) }
    #expect(!first.syncInBackground().continues)
    #expect(throws: DatabaseError.self) { try second.sync() }
    open.abort()
    #expect(throws: DatabaseError.self) { try second.sync() }
    try second.commit(generation: 2)
    first.close()
  }

  @Test func aSyncReturnsWhileAnotherThreadWaitsForTheWriteLock() throws {
    let fixture = try SharedFixture()
    let (first, second) = (try fixture.turnTaker(), try fixture.turnTaker())
    try first.write(generations: 1...1)
    let open = try first.beginWrite()
    let waiter = TestThread { #expect(throws: Never.self) { try second.commit(generation: 2) } }
    #expect(eventually { first.turns?.lock.isWanted == true })
    try second.sync()
    #expect(try fixture.generationAfterKill == 1)
    open.abort()
    waiter.join()
  }

  @Test func earlierCommitsAreStillSyncedWhileCloseWaitsForAnOpenWriteTransaction() throws {
    let fixture = try SharedFixture()
    let database = try fixture.turnTaker(crashes: true)
    try database.write(generations: 1...1)
    let open = try database.beginWrite()
    let closer = TestThread { database.close() }
    #expect(eventually { database.checkpointer.queue.isDurable(open.transaction - 1) })
    open.abort()
    closer.join()
    #expect(try fixture.generationAfterKill == 1)
  }

  @Test func aWaitForTheWriteLockThatWouldDeadlockIsAnError() throws {
    let fixture = try SharedFixture()
    let (first, second) = (try fixture.turnTaker(), try fixture.turnTaker())
    let open = try first.beginWrite()
    #expect(throws: DatabaseError.insideUpdate) { try second.beginWrite() }
    open.abort()
    for immutable in [true, false] {
      let other = try fixture.open { ($0.immutable, $0.shared) = (immutable, true) }
      #expect(throws: DatabaseError.inUse(path: fixture.path)) { try second.beginWrite() }
      other.close()
    }
    try second.commit(generation: 1)
  }
}
