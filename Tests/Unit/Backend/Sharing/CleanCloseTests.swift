// A writer that takes turns begins a new range of transaction numbers unless the file was closed cleanly.

import Foundation
import Testing

@testable import NeedletailBackend

extension SharedFixture {
  /// Opens, writes and closes. Returns the range of the update's transaction.
  fileprivate func rangeOfNextWrite() throws -> UInt64 {
    let database = try turnTaker()
    defer { database.close() }
    try database.write(generations: 1...1)
    return database.lives
  }
}

struct CleanCloseTests {
  private let fixture: SharedFixture
  private let range: UInt64

  init() throws {
    fixture = try SharedFixture()
    range = try fixture.rangeOfNextWrite()
  }

  @Test func reopeningAfterACleanCloseContinuesInTheSameRangeOfTransactionIDs() throws {
    for _ in 0..<3 { #expect(try fixture.rangeOfNextWrite() == range) }
    #expect(try fixture.turnTaker().generation == 1)
    let pin = try Pinned(fixture.reader())
    #expect(try fixture.rangeOfNextWrite() == range && pin.generation == 1)
  }

  @Test(arguments: [true, false]) func reopeningAfterACrashSkipsTheTransactionIDsThatTheCrashedWriterMayHaveUsed(
    takesTurns: Bool
  ) throws {
    let database = try fixture.open { $0.takesTurns = takesTurns }
    try database.write(generations: 2...2)
    #expect(database.lives == range + (takesTurns ? 0 : 1))
    #expect(try fixture.copy().rangeOfNextWrite() == database.lives + 1)
  }

  @Test func onlyTheLastHandleToCloseMarksTheFileAsCleanlyClosed() throws {
    let reader = try fixture.reader()
    #expect(try fixture.rangeOfNextWrite() == range)
    #expect(try fixture.copy().rangeOfNextWrite() == range + 1)
    reader.close()
  }

  @Test(arguments: 0...1) func reopeningWithOneCorruptMetaPageSkipsTransactionIDsAsAfterACrash(slot: Int) throws {
    var bytes = try fixture.bytes
    bytes[4096 * slot + 100] ^= 1
    try Data(bytes).write(to: URL(filePath: fixture.path))
    #expect(try fixture.rangeOfNextWrite() == range + 1)
  }

  @Test func beginningAWriteAfterTheAtexitCheckpointMarksTheFileAsNotCleanlyClosed() throws {
    let database = try fixture.turnTaker()
    try database.write(generations: 2...2)
    #expect(database.saveAtExit() == nil)
    #expect(try fixture.copy().rangeOfNextWrite() == range)
    let open = try database.beginWrite()
    defer { open.abort() }
    #expect(try fixture.copy().rangeOfNextWrite() == range + 1)
  }

  /// The second writer joins after the mark, while the first one is still a participant.
  @Test func aWriterThatJoinsDuringACloseClearsTheMarkBeforeItWrites() throws {
    let closing = try fixture.turnTaker(crashes: true)
    try closing.write(generations: 2...2)
    #expect(closing.saveAtExit() == nil)
    closing.readers.participant?.admitOthers()
    let joining = try fixture.turnTaker()
    let open = try joining.beginWrite()
    defer { withExtendedLifetime((closing, joining)) { open.abort() } }
    #expect(open.transaction / Database.transactionsPerOpen == range)
    #expect(try fixture.copy().rangeOfNextWrite() == range + 1)
  }

  /// One sync confirms the checkpoint that was found. Clearing the mark, the commit and the new mark take two each.
  @Test func openingCommittingOnceAndClosingTakesSevenSyncs() throws {
    let database = try fixture.turnTaker()
    let store = try #require(database.store as? FilePageStore)
    try database.update { try $0.put("key", "value", in: $0.tree("t")) }
    database.close()
    #expect(store.syncs.load(ordering: .relaxed) + store.metaSyncs.load(ordering: .relaxed) == 7)
  }

  @Test func aWritersAtexitCheckpointCountsAsACleanCloseEvenWhileAReaderHasTheFileOpen() throws {
    let (database, reader) = (try fixture.turnTaker(), try fixture.reader())
    database.backgroundSync?.stop()
    try database.write(generations: 2...2)
    #expect(database.saveAtExit() == nil)
    database.die()
    #expect(try fixture.rangeOfNextWrite() == range)
    reader.close()
  }

  @Test func anExitInsideAnUpdateSavesEarlierUpdatesButIsNotACleanClose() throws {
    let database = try fixture.turnTaker()
    try database.write(generations: 2...2)
    let open = try database.beginWrite()
    defer { open.abort() }
    #expect(database.saveAtExit() == nil)
    #expect(try fixture.generationAfterKill == 2 && fixture.copy().rangeOfNextWrite() == range + 1)
  }
}
