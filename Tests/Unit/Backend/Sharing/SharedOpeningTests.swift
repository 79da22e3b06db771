// Which opens of a shared file may coexist.

import Glibc
import Testing

@testable import NeedletailBackend

struct SharedOpeningTests {
  let fixture: SharedFixture
  var inUse: DatabaseError { .inUse(path: fixture.path) }

  init() throws {
    fixture = try SharedFixture()
    try fixture.open().write(generations: 1...1)
  }

  @Test func anUnsharedOpenBlocksSharedOpensIfEitherWritesAndCreatesNoSharedMemoryFile() throws {
    let reader = try fixture.open { $0.readOnly = true }
    #expect(throws: inUse) { try fixture.writer() }
    reader.close()
    _ = try withExtendedLifetime(fixture.open()) { #expect(throws: inUse) { try fixture.reader() } }
    #expect(access(fixture.path + "-shm", F_OK) != 0)
  }

  @Test func aMultiProcessWriterExcludesOtherWritersAndImmutableOpensButNotReaders() throws {
    let writer = try fixture.writer()
    #expect(throws: inUse) { try fixture.writer() }
    #expect(throws: inUse) { try fixture.open() }
    #expect(throws: inUse) { try fixture.open { $0.immutable = true } }
    let reader = try fixture.reader()
    writer.close()
    #expect(throws: inUse) { try fixture.open() }
    let immutable = try fixture.open { $0.immutable = true }
    #expect(throws: inUse) { try fixture.writer() }
    immutable.close()
    try fixture.writer().write(generations: 2...2)
    #expect(try reader.generation == 2)
  }

  @Test func readersLeaveTheFileUnchangedAlsoAfterAWritersCrash() throws {
    for _ in 0..<2 {
      let before = try fixture.bytes
      #expect(try fixture.reader().generation == 1)
      #expect(try fixture.open { $0.readOnly = true }.generation == 1)
      #expect(try fixture.open { $0.immutable = true }.generation == 1)
      #expect(try fixture.bytes == before)
      try fixture.writer(crashes: true).write(generations: 2...2)
    }
    #expect(try fixture.open().generation == 1)
  }

  @Test func aFileIsNoLongerSharedOnceItsLastParticipantHasCrashed() throws {
    try fixture.writer(crashes: true).close()
    let reader = try fixture.open { $0.readOnly = true }
    #expect(reader.mode == .reader)
    #expect(throws: inUse) { try fixture.writer() }
    reader.close()
  }

  @Test func aReaderThatOpenedBeforeTheWriterKeepsItsSnapshotAndExcludesUnsharedWriters() throws {
    let reader = try fixture.reader()
    let (pinned, writer) = (try Pinned(reader), try fixture.writer())
    for generation in 2...9 as ClosedRange<UInt8> {
      try writer.write(generations: generation...generation)
      try writer.sync()
    }
    #expect(try pinned.generation == 1 && reader.generation == 9)
    writer.close()
    #expect(throws: inUse) { try fixture.open() }
    #expect(FileLock.isInUse(fixture.path))
    reader.close()
  }

  @Test func openHandlesThrowReplacedAfterAnotherFileIsRenamedOverTheDatabase() throws {
    let (writer, reader) = (try fixture.writer(), try fixture.reader())
    let pinned = try Pinned(reader)
    try Database.open(fixture.path + ".next").write(generations: 7...7)
    #expect(rename(fixture.path + ".next", fixture.path) == 0)
    #expect(try fixture.reader().generation == 7)
    #expect(try pinned.generation == 1)
    #expect(throws: DatabaseError.replaced) { try reader.read { try $0.treeNames() } }
    #expect(throws: DatabaseError.replaced) { try reader.treeStatistics() }
    #expect(throws: DatabaseError.replaced) { try writer.read { try $0.treeNames() } }
    #expect(throws: DatabaseError.replaced) { try writer.update(.published) { _ in } }
  }

  @Test(arguments: [false, true]) func readersOfAReplacedFileFailOnceTheNewFileIsOpenedInSingleProcessMode(
    readOnly: Bool
  )
    throws
  {
    let reader = try fixture.reader()
    try Database.open(fixture.path + ".next").write(generations: 7...7)
    #expect(rename(fixture.path, fixture.path + ".old") == 0 && rename(fixture.path + ".next", fixture.path) == 0)
    #expect(try fixture.open { $0.readOnly = readOnly }.generation == 7)
    #expect(throws: DatabaseError.replaced) { try reader.read { try $0.treeNames() } }
    #expect(rename(fixture.path + ".old", fixture.path) == 0)
    #expect(try reader.read { try $0.treeNames() } == ["t"])
    reader.close()
    #expect(try fixture.reader().generation == 1)
  }

  @Test func aWriteFailsAfterAnotherFileIsRenamedOverTheDatabaseFile() throws {
    let writer = try fixture.writer()
    try Database.open(fixture.path + ".next").close()
    #expect(rename(fixture.path + ".next", fixture.path) == 0)
    #expect(throws: DatabaseError.replaced) { try writer.update(.published) { _ in } }
  }

  /// The last participant leaves while the opener waits for the `flock`. An unshared writer could have come in between.
  @Test func anOpenThatRacesWithTheLastCloseReinitializesTheSharedMemory() throws {
    let leaving = try fixture.reader()
    let lock = try #require(leaving.readers.participant?.databaseLock)
    try lock.takeFlock(.exclusive)
    let nonce = leaving.readers.participant?.memory[.nonce].relaxed
    let thread = TestThread {
      usleep(20_000)
      leaving.close()
    }
    var joined = try? fixture.reader()
    thread.join()
    joined = try joined ?? fixture.reader()
    #expect(joined?.readers.participant?.memory[.nonce].relaxed != nonce)
  }

  @Test func aReadOnlyOpenJoinsMultiProcessModeIfTheFileIsAlreadySharedAndSeesLaterCommits() throws {
    let readers = try [fixture.reader(), fixture.open { $0.readOnly = true }]
    try fixture.writer().write(generations: 2...2)
    #expect(try readers.map { try $0.generation } == [2, 2])
  }

  @Test func aForeignFileAtTheSharedMemoryPathIsNotOverwritten() throws {
    try Database.open(fixture.path + "-shm").write(generations: 5...5)
    #expect(throws: DatabaseError.self) { try fixture.writer() }
    #expect(try Database.open(fixture.path + "-shm").generation == 5)

    for name in [fixture.path, fixture.path + "-shm"] {
      let descriptor = Glibc.open(name, O_WRONLY | O_TRUNC)
      #expect(write(descriptor, "SQLite format 3", 15) == 15 && close(descriptor) == 0)
    }
    #expect(throws: DatabaseError.notADatabase(path: fixture.path)) { try fixture.reader() }
    var status = stat()
    #expect(stat(fixture.path + "-shm", &status) == 0 && status.st_size == 15)
  }

  @Test func anOpeningWriterDoesNotAdoptACorruptBitmapLayoutFromTheSharedMemoryFile() throws {
    let reader = try fixture.reader()
    let memory = try #require(reader.readers.participant?.memory)
    (memory.descriptor(of: memory[.current].relaxed).words + 2).relaxed = 1000
    #expect(memory.exported.firstWide == 1000)
    #expect(try fixture.writer().space.layout.firstWide == nil)
  }

  @Test func aFileOpenInMultiProcessModeCanBeOpenedThroughASymlinkButNotThroughAHardLink() throws {
    let writer = try fixture.writer()
    var options = DatabaseOptions()
    options.readOnly = true
    #expect(symlink(fixture.path, fixture.path + ".soft") == 0 && link(fixture.path, fixture.path + ".hard") == 0)
    #expect(try Database.open(fixture.path + ".soft", options).generation == 1)
    #expect(throws: DatabaseError.inUse(path: fixture.path + ".hard")) {
      try Database.open(fixture.path + ".hard", options)
    }
    #expect(unlink(fixture.path + "-shm") == 0)
    #expect(throws: inUse) { try fixture.reader() }
    writer.close()
    #expect(try fixture.reader().generation == 1)
  }

  @Test func aReaderRejectsAnUnknownSharedMemoryLayout() throws {
    let writer = try fixture.writer()
    writer.readers.participant?.memory[.layout].relaxed = 9
    #expect(throws: DatabaseError.unsupportedVersion(found: 9, supported: 3)) { try fixture.reader() }
    writer.close()
    #expect(try fixture.reader().generation == 1)
  }

  @Test(arguments: 1...2 as ClosedRange<UInt64>) func participantsOfAnOlderLayoutAreNotJoined(layout: UInt64) throws {
    let older = try fixture.reader()
    let participant = try #require(older.readers.participant)
    participant.memory[.layout].relaxed = layout
    let before = try fixture.bytes
    let error = DatabaseError.oldFileInUse(path: participant.file.databasePath)
    #expect(throws: error) { try fixture.reader() }
    #expect(throws: error) { try fixture.writer() }
    #expect(throws: error) { try fixture.turnTaker() }
    #expect(throws: inUse) { try fixture.open() }
    #expect(SharingReport.conflict(at: fixture.path, DatabaseOptions()).contains("earlier release"))
    #expect(try fixture.bytes == before && older.generation == 1)
  }

  @Test(arguments: 1...2 as ClosedRange<UInt64>)
  func aStaleSharedMemoryFileOfAnOlderLayoutIsRebuiltWithItsPermissions(layout: UInt64) throws {
    #expect(chmod(fixture.path, 0o640) == 0)
    try withExtendedLifetime(fixture.reader()) { $0.readers.participant?.memory[.layout].relaxed = layout }
    #expect(chmod(fixture.path + "-shm", 0o660) == 0)
    let reader = try fixture.reader()
    #expect(try reader.generation == 1 && reader.readers.participant?.memory[.layout].relaxed == 3)
    var status = stat()
    #expect(stat(fixture.path + "-shm", &status) == 0 && status.st_mode & 0o777 == 0o660)
  }

  @Test(arguments: [false, true]) func participantsOfAnOlderLayoutLearnThatTheirFileWasReplaced(isShared: Bool) throws {
    let older = try fixture.reader()
    let memory = try #require(older.readers.participant?.memory)
    memory[.layout].relaxed = 1
    try Database.open(fixture.path + ".next").write(generations: 7...7)
    #expect(rename(fixture.path + ".next", fixture.path) == 0)
    #expect(try fixture.open { $0.shared = isShared }.generation == 7)
    #expect(memory[.replaced].relaxed == 1 && SharedMemory.Word.replaced.rawValue == 17)
    older.close()
  }

  @Test func theSharedMemoryFileGetsItsPermissionsFromTheDatabaseFile() throws {
    var status = stat()
    #expect(chmod(fixture.path, 0o664) == 0)
    try fixture.writer().close()
    #expect(stat(fixture.path + "-shm", &status) == 0 && status.st_mode & 0o777 == 0o664)
    // Write access is kept only for users that may read the database.
    #expect(chmod(fixture.path, 0o640) == 0 && chmod(fixture.path + "-shm", 0o666) == 0)
    try fixture.writer().close()
    #expect(stat(fixture.path + "-shm", &status) == 0 && status.st_mode & 0o777 == 0o660)
  }
}
