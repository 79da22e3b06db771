// The snapshots of readers, and their cost to the writer, while it writes, restarts and resizes the file.

import Glibc
import Synchronization
import Testing

@testable import NeedletailBackend

struct SharedReadingTests {
  let fixture: SharedFixture

  init() throws { fixture = try SharedFixture() }

  @Test func aPinnedSnapshotIgnoresLaterCommitsAndTheWriterListsItsPIDAsBlockingPageReuse() throws {
    let writer = try fixture.writer()
    try writer.write(generations: 1...1)
    let reader = try fixture.open { $0.readOnly = true }
    let pinned = try Pinned(reader)
    try writer.write(generations: 2...20)
    #expect(try pinned.generation == 1)
    #expect(try reader.generation == 20)
    #expect(try reader.check().isClean)
    #expect(reader.statistics.transaction == writer.statistics.transaction)
    #expect(reader.statistics.liveBytes == writer.statistics.liveBytes)
    #expect(writer.statistics.oldestPinned == pinned.view.transaction)

    let held = try #require(writer.readersHoldingBack.first)
    #expect(held.process == getpid() && held.transaction == pinned.view.transaction && held.heldBytes > 18_000)
    let report = try #require(try SharingReport(path: fixture.path))
    #expect(report.writer?.pid == getpid() && report.commits(since: held.transaction) == 19)
    #expect(report.readers.map(\.transactions) == [[held.transaction]] && report.readers[0].heldBytes == held.heldBytes)
  }

  @Test func aSharedReaderSeesTheTreesThatTheWriterCreatesAndDrops() throws {
    let writer = try fixture.writer()
    let database = try fixture.reader()
    var reader = try database.reader()
    for round in 0..<60 {
      try writer.update(.published) { _ = try $0.tree("tree \(round)") }
      if round % 7 == 3 { try writer.update(.published) { _ = try $0.dropTree("tree \(round - 2)") } }
      var own = try writer.reader()
      #expect(try reader.read { try $0.treeNames() } == own.read { try $0.treeNames() })
    }
  }

  @Test func readersBesideAWriterNeverSeeAPartialCommit() throws {
    let writer = try fixture.writer()
    try writer.write(generations: 1...1)
    let reader = try fixture.reader()
    let isDone = Atomic(false)
    let torn = Atomic(0)
    let threads = (0..<3).map { _ in
      TestThread {
        repeat {
          if (try? reader.generation) == nil { torn.add(1, ordering: .relaxed) }
        } while !isDone.load(ordering: .relaxed)
      }
    }
    try writer.write(generations: 2...250)
    isDone.store(true, ordering: .relaxed)
    for thread in threads { thread.join() }
    let count = torn.load(ordering: .relaxed)
    #expect(count == 0)
  }

  @Test func pinsOfDeadReadersDoNotGrowTheFile() throws {
    let writer = try fixture.writer()
    try writer.write(generations: 1...10)
    let size = writer.statistics.fileBytes
    // They all claim their blocks first, so that no successor clears a block for the writer.
    let readers = try (0..<60).map { _ in try fixture.reader() }
    for reader in readers {
      try withExtendedLifetime(Pinned(reader)) { reader.die() }
      try writer.write(generations: 11...12)
    }
    #expect(writer.statistics.fileBytes == size)
    #expect(writer.readersHoldingBack == [])
  }

  @Test func aPinnedSnapshotOfUnsyncedCommitsSurvivesWriterCrashes() throws {
    var writer = try fixture.writer(crashes: true)
    try writer.write(generations: 1...1)
    try writer.sync()
    try writer.write(generations: 2...2)
    let reader = try fixture.reader()
    var pinned: Pinned? = try Pinned(reader)
    var sizes: Set<UInt64> = []
    for _ in 0..<5 {
      writer.close()
      writer = try fixture.writer(crashes: true)
      #expect(try reader.generation == 1)
      try writer.write(generations: 3...9)
      #expect(try pinned?.generation == 2)
      sizes.insert(writer.statistics.fileBytes)
    }
    #expect(sizes.count == 1)
    pinned = nil
    try writer.write(generations: 10...10)
    #expect(writer.statistics.pendingBytes < 200_000)
    #expect(try writer.check().isClean)
  }

  @Test func theFileDoesNotGrowWhenTheWriterRepeatedlyCrashesWhileAReaderPinsASnapshot() throws {
    var writer = try fixture.writer(crashes: true)
    let reader = try fixture.reader()
    try writer.write(generations: 1...1)
    for generation: UInt8 in 1...20 {
      let pinned = try Pinned(reader)
      writer.close()
      writer = try fixture.writer(crashes: true)
      try writer.write(generations: generation + 1...generation + 1)
      #expect(try pinned.generation == generation)
    }
    #expect(writer.statistics.fileBytes == 2 << 20)
  }

  /// The value spans the place where the checkpoint's layout has bitmap pages.
  @Test func aPinnedUnsyncedLongValueStaysReadableAfterAWriterCrash() throws {
    var writer = try fixture.writer(crashes: true)
    let value = [UInt8](repeating: 7, count: 5_000_000)
    try writer.write { try $0.put($0.openTree("long"), [1], value) }
    let pinned = try Pinned(fixture.reader())
    writer.close()
    writer = try fixture.writer()
    try writer.write(generations: 1...3)
    try writer.sync()
    #expect(try pinned.view.tree(TreeID(0)).value([1]) == value)
    #expect(try writer.check().isClean)
  }

  @Test func aReadersPinnedSnapshotsStayReadableWhileTheWriterGrowsAndShrinksTheFile() throws {
    let writer = try fixture.writer()
    try writer.write(generations: 1...1)
    let reader = try fixture.open { ($0.readOnly, $0.reservation) = (true, 1) }
    let small = try Pinned(reader)
    let value = [UInt8](repeating: 7, count: 1_000_000)
    for key: UInt8 in 1...20 { try writer.write { try $0.put($0.openTree("large"), [key], value) } }
    var large: Pinned? = try Pinned(reader)
    #expect(large?.view.base != small.view.base)
    try writer.write { _ = try $0.dropTree(named: "large") }
    #expect(try writer.shrink().outcome == .held)
    #expect(try large?.view.tree(TreeID(1)).value([20]) == value)
    large = nil
    #expect(try writer.shrink().outcome == .shrunk)
    #expect(try small.generation == 1)
    #expect(try reader.generation == 1)
  }

  @Test func aPinnedReadSnapshotStaysReadableAfterItsDatabaseIsClosed() throws {
    let writer = try fixture.writer()
    try writer.write(generations: 1...1)
    let database = try fixture.reader()
    var idle = try database.reader()
    var pinned: Pinned? = try Pinned(database)
    database.close()
    try writer.write(generations: 2...9)
    #expect(try pinned?.generation == 1)
    pinned = nil
    #expect(try SharingReport(path: fixture.path)?.readers.isEmpty == true)
    // The successor has the same block, which the closed database's readers must leave alone.
    let successor = try fixture.reader()
    let pins = try [Pinned(successor), Pinned(successor)]
    #expect(throws: DatabaseError.closed) { try idle.read { try $0.treeNames() } }
    #expect(try SharingReport(path: fixture.path)?.readers.first?.transactions.count == pins.count)
  }

  @Test func aNewReaderFailsWithReadersFullWhenTheSharedMemoryReaderTableHasNoFreeSlot() throws {
    let writer = try fixture.writer()
    let reader = try fixture.reader()
    // Leaves the reader its first block and the last one.
    let other = try #require(writer.readers.participant)
    for block in 1..<SharedMemory.blocks - 1 { #expect(other.lock(block: block)) }
    let handles = try (0..<2 * SharedMemory.blockSlots).map { _ in try reader.makeReader() }
    #expect(throws: DatabaseError.readersFull(maximum: 114_688)) { try reader.makeReader() }
    #expect(throws: DatabaseError.readersFull(maximum: 114_688)) { try fixture.reader() }
    for handle in handles { handle.free() }
    reader.close()
    try writer.write(generations: 1...1)
    #expect(try fixture.reader().generation == 1)
  }

  @Test(arguments: seeds(3)) func corruptSnapshotMetadataInTheSharedMemoryFileNeverCrashesAReader(seed: UInt64) throws {
    var random = SeededGenerator(seed)
    let writer = try fixture.writer()
    try writer.write(generations: 1...1)
    let reader = try fixture.reader()
    let memory = try #require(reader.readers.participant?.memory)
    let descriptor = memory.descriptor(of: memory[.current].relaxed)
    var errors = 0
    for _ in 0..<300 {
      let word = descriptor.words + [0, 1, 5, 16, 17, 128].randomElement(using: &random).unsafelyUnwrapped
      let old = word.relaxed
      word.relaxed = UInt64.random(in: 0...UInt64.max, using: &random) >> UInt64.random(in: 0..<64, using: &random)
      do {
        let pinned = try Pinned(reader)
        _ = (pinned.view.treeNames, try pinned.view.tree(TreeID(0)).value(Array("key 1".utf8)))
      } catch is DatabaseError {
        errors += 1
      }
      word.relaxed = old
    }
    #expect(errors > 50)
    #expect(try reader.generation == 1)
  }
}
