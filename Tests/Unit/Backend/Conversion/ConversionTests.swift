// Writers and readers that meet a file of an earlier release.

import CNeedletail
import Foundation
import NeedletailSystem
import TestSupport
import Testing

@testable import NeedletailBackend

struct ConversionTests {
  private func expectSame(_ database: Database, as old: OldDatabase, _ file: OldFile) throws {
    #expect(try database.digest() == file.digest && database.check().isClean)
    #expect(database.geometry.pageSize == old.pageSize && database.identifier == old.storeID)
    #expect(database.durableWords == old.words && database.withWriter { $0.names.list } == old.trees.map(\.name))
  }

  @Test(arguments: OldFile.all) func everyShapeOpensWholeForAReaderAndThenForAWriter(_ file: OldFile) throws {
    let fixture = try OldFixture(file)
    let old = try fixture.old()
    let report = old.check()
    #expect(try old.digest() == file.digest && report.isClean)
    #expect(old.trees.reduce(0) { $0 + $1.entries } == file.digest.entries)
    let pages = report.trees.reduce(0) { $0 + $1.leafPages + $1.branchPages + $1.overflowPages }
    #expect(old.bytesInUse == pages * UInt64(old.pageSize))
    old.close()

    let reader = try fixture.open(.reader)
    try expectSame(reader, as: old, file)
    #expect(reader.withWriter { $0.newestTransaction } == old.transaction && reader.conversion == nil)
    #expect(fixture.isUnchanged && fixture.warnings.withLock { $0.count } == 1)

    // The reader holds no lock any more.
    let writer = try fixture.open(.writer)
    try expectSame(writer, as: old, file)
    #expect(writer.lives == reader.lives + 1 && fixture.directory.names == ["db"])
    #expect(
      writer.conversion
        == ConversionReport(version: old.version, bytesBefore: old.bytesInUse, bytesAfter: writer.statistics.liveBytes))
    writer.close()
    #expect(try OldDatabase.version(ofFileAt: fixture.path) == nil && OldDatabase(path: fixture.path) == nil)
    #expect(try fixture.open(.writer).conversion == nil && fixture.warnings.withLock { $0.count } == 1)
  }

  @Test(arguments: [AccessMode.reader, .sharedReader, .immutable])
  func noReaderCreatesAFileOrCanWrite(_ mode: AccessMode) throws {
    let fixture = try OldFixture()
    let reader = try fixture.open(mode)
    #expect(try reader.digest() == OldFile.small.digest && fixture.isUnchanged)
    #expect(throws: DatabaseError.readOnly) { try reader.write { _ in } }
  }

  /// The figures are those of `db check` of 0.7.0.
  @Test func theCheckCountsTheBitmapPagesOfAWideGroup() throws {
    let report = try OldFixture(.wide).old().check()
    #expect(report.pages == 20480 && report.freePages == 13597)
  }

  @Test func progressGoesFromNothingToAllEntries() throws {
    let (fixture, calls) = (try OldFixture(.deep), Guarded<[[UInt64]]>([]))
    _ = try fixture.open(.writer) {
      $0.conversionProgress = { done, all in calls.withLock { $0.append([done, all]) } }
    }
    let (done, total) = (calls.withLock { $0.map { $0[0] } }, OldFile.deep.digest.entries)
    #expect(done.count > 2 && done.first == 0 && done.last == total && done == Set(done).sorted())
    #expect(calls.withLock { $0.allSatisfy { $0[1] == total } })
  }

  @Test func aLoadThatExceedsItsMemoryIsWhole() throws {
    let fixture = try OldFixture(.deep)
    let writer = try fixture.open(.writer) { $0.updateMemory = 0 }
    #expect(try writer.digest() == OldFile.deep.digest && writer.check().isClean)
  }

  // MARK: Names and permissions

  @Test func theNewFileKeepsItsOwnerItsModeAndItsSymbolicLink() throws {
    let fixture = try OldFixture()
    let links = try TemporaryDirectory()
    try #require(symlink(fixture.path, links.file("link")) == 0 && chmod(fixture.path, 0o664) == 0)
    if geteuid() == 0 { _ = chown(fixture.path, 1234, 5678) }
    var (before, after) = (stat(), stat())
    try #require(lstat(fixture.path, &before) == 0)
    #expect(try fixture.open(.writer, at: links.file("link")).digest() == OldFile.small.digest)
    try #require(lstat(fixture.path, &after) == 0)
    #expect((after.st_uid, after.st_gid, after.st_mode) == (before.st_uid, before.st_gid, before.st_mode))
    #expect(after.st_ino != before.st_ino && links.names == ["link"] && fixture.directory.names == ["db"])
    #expect(try FileManager.default.destinationOfSymbolicLink(atPath: links.file("link")) == fixture.path)
  }

  @Test func theNewFileKeepsItsAccessControlList() throws {
    let (fixture, name) = (try OldFixture(), "system.posix_acl_access")
    // The owner may write, and only user 1234 may read too.
    let list: [UInt32] = [2, 0x6_0001, .max, 0x4_0002, 1234, 0x04, .max, 0x4_0010, .max, 0x20, .max]
    if setxattr(fixture.path, name, list, 4 * list.count, 0) != 0 {
      try Test.cancel("the file system has no such lists")
    }
    #expect(try fixture.open(.writer).conversion != nil)
    var found = list.map { ~$0 }
    #expect(getxattr(fixture.path, name, &found, 4 * list.count) == 4 * list.count && found == list)
  }

  @Test func anotherHardLinkKeepsTheOldFileAndCausesAWarning() throws {
    let fixture = try OldFixture()
    try #require(link(fixture.path, fixture.directory.file("kept")) == 0)
    #expect(try fixture.open(.writer).conversion != nil && fixture.bytes("kept") == fixture.original)
    #expect(fixture.warnings.withLock { $0.count == 1 && $0[0].contains("hard links") })
  }

  @Test func theSharedFileIsLeftAloneAndKeepsItsMode() throws {
    let (fixture, shared) = (try OldFixture(.killed), try OldFile.killed.bytes(suffix: "-shm"))
    try shared.write(to: URL(fileURLWithPath: fixture.path + "-shm"))
    try #require(chmod(fixture.path, 0o644) == 0 && chmod(fixture.path + "-shm", 0o666) == 0)
    #expect(try fixture.open(.sharedReader).digest() == OldFile.killed.digest && fixture.bytes("db-shm") == shared)
    #expect(try fixture.open(.turnWriter).digest() == OldFile.killed.digest)
    var status = stat()
    #expect(lstat(fixture.path + "-shm", &status) == 0 && status.st_mode & 0o777 == 0o666)
  }

  @Test func aLeftoverIsRemovedAndNotFollowed() throws {
    let (fixture, other) = (try OldFixture(), try OldFixture())
    try #require(symlink(other.path, fixture.path + ".converting") == 0)
    #expect(try fixture.open(.writer).digest() == OldFile.small.digest)
    #expect(fixture.directory.names == ["db"] && other.isUnchanged)
  }

  /// Every release wrote the first bitmap page, and then the first meta page.
  @Test(arguments: [0, 512]) func aCreationThatAnOldReleaseDidNotFinishIsNew(_ metaBytes: Int) throws {
    var bytes = Data(count: 65536)
    let whole = try OldFile.small.bytes()
    for range in [0..<metaBytes, 8192..<8192 + 32] { bytes.replaceSubrange(range, with: whole[range]) }
    let fixture = try OldFixture(bytes: bytes)
    let writer = try fixture.open(.writer)
    #expect(try writer.digest() == Digest() && writer.conversion == nil && writer.lives == 1)
  }

  // MARK: Rejections

  @Test(arguments: ["writer", "participant", "reader"]) func aProcessOfAnOldReleaseIsNamed(_ holder: String) throws {
    let fixture = try OldFixture(.killed)
    let lock = try FileLock.open(fixture.path, access: O_RDWR)
    defer { lock.release() }
    switch holder {
    case "writer": try lock.takeFlock(.exclusive)
    // It has released its `flock`.
    case "participant": try lock.lock(byte: 12345, .shared)
    default: try lock.takeFlock(.shared)
    }
    for mode in [AccessMode.writer, .sharedWriter, .turnWriter, .reader, .sharedReader, .immutable] {
      if holder == "reader", mode.isReadOnly {
        #expect(try fixture.open(mode).digest() == OldFile.killed.digest)
      } else {
        #expect(throws: DatabaseError.oldFileInUse(path: fixture.path)) { try fixture.open(mode) }
      }
    }
    #expect(fixture.isUnchanged)
  }

  @Test func aWriterFailsBesideAStreamingReaderInsteadOfWaiting() throws {
    let fixture = try OldFixture()
    let old = try fixture.old()
    #expect(throws: DatabaseError.oldFileInUse(path: fixture.path)) { try fixture.open(.writer) }
    old.close()
    #expect(try fixture.isUnchanged && fixture.open(.writer).conversion != nil)
  }

  @Test(arguments: [ENOSPC, EBUSY, EPERM, EEXIST]) func aStepThatFailsChangesNothing(_ code: Int32) throws {
    let fixture = try OldFixture()
    // Only root can make a file whose owner differs from that of its copy.
    if code == EPERM, chown(fixture.path, geteuid() + 1, .max) != 0 { try Test.cancel("needs root") }
    @Sendable func fail() -> Int32 {
      errno = code
      return -1
    }
    let error = try #require(throws: DatabaseError.self) {
      try fixture.open(.turnWriter) {
        switch code {
        case ENOSPC: $0.conversionSystem.sync = { _ in fail() }
        case EBUSY: $0.conversionSystem.rename = { _, _ in fail() }
        case EPERM: $0.conversionSystem.changeOwner = { _, _, _ in fail() }
        default: mkdir(fixture.path + ".converting", 0o700)
        }
      }
    }
    rmdir(fixture.path + ".converting")
    guard case .cannotConvert(fixture.path, _, code) = error else { throw error }
    #expect(error.description.contains("needletail db compact") && fixture.isUnchanged)
    #expect(try fixture.open(.turnWriter).digest() == OldFile.small.digest)
  }

  @Test func aReaderWithoutATemporaryDirectorySaysSo() throws {
    let fixture = try OldFixture()
    let missing = fixture.copies.file("missing")
    #expect(throws: DatabaseError.cannotCopy(path: fixture.path, directory: missing, errno: ENOENT)) {
      try fixture.open(.sharedReader) { $0.conversionSystem.temporaryDirectory = { missing } }
    }
    #expect(fixture.isUnchanged && !FileLock.isInUse(fixture.path))
  }

  @Test func callsThatDoNotConvertSayThatTheFileIsOld() throws {
    let fixture = try OldFixture(.killed)
    let old = DatabaseError.oldFormat(path: fixture.path, version: 3)
    #expect(throws: old) { try fixture.open(.writer) { $0.converts = false } }
    #expect(throws: old) { try fixture.open(.sharedReader) { $0.mustParticipate = true } }
    #expect(throws: old) { try Salvage(fixture.path) }
    #expect(fixture.isUnchanged && OldDatabase.version(ofFileAt: fixture.path) == 3)
  }

  // MARK: Concurrent opens

  @Test func eightWritersAndTheirReadersThatStartTogetherAllSucceed() throws {
    let (fixture, results) = (try OldFixture(.deep), Guarded<[Result<Database, any Error>]>([]))
    let threads = (0..<10).map { i in
      TestThread {
        let result = Result {
          let database = try fixture.open(i < 8 ? .turnWriter : .sharedReader)
          if i < 8 { try database.update(.durable) { try $0.put("\(i)", "", in: $0.tree("workers")) } }
          return database
        }
        results.withLock { $0.append(result) }
      }
    }
    for thread in threads { thread.join() }
    #expect(try results.withLock { $0 }.count { try $0.get().conversion != nil } == 1)
    #expect(try fixture.open(.sharedReader).read { try $0.tree("workers").count } == 8)
  }

  /// The pause only gives a wrong open the time to fail. A right one passes however late it comes.
  @Test(arguments: [AccessMode.turnWriter, .sharedReader], [false, true])
  func anOpenWaitsForAConversion(_ mode: AccessMode, afterRename: Bool) throws {
    let (fixture, result) = (try OldFixture(), Guarded<Result<Database, any Error>?>(nil))
    let thread = Guarded<TestThread?>(nil)
    @Sendable func startOther() {
      guard thread.withLock({ $0 == nil }) else { return }
      let other = TestThread {
        let opened = Result { try fixture.open(mode) }
        result.withLock { $0 = opened }
      }
      thread.withLock { $0 = other }
      usleep(300_000)
      #expect(result.withLock { $0 == nil })
    }
    let writer = try fixture.open(.turnWriter) {
      if afterRename {
        $0.conversionSystem.syncDirectory = { _ in startOther() }
      } else {
        $0.conversionProgress = { _, _ in startOther() }
      }
    }
    try #require(thread.withLock { $0 }).join()
    let other = try #require(result.withLock { $0 }).get()
    #expect(try other.digest() == OldFile.small.digest && other.mode == mode)
    #expect(writer.conversion != nil && other.conversion == nil)
  }

  /// An open has seen the old file, and a conversion ends before it opens the path again.
  @Test func aLateConverterDoesNotLockTheNewFile() throws {
    let fixture = try OldFixture()
    let writer = try fixture.open(.turnWriter)
    #expect(try OldDatabase(path: fixture.path, as: .turnWriter) == nil && writer.conversion != nil)
  }

  @Test func aFileThatTakesThePathDuringAConversionIsNotOverwritten() throws {
    let (fixture, other) = (try OldFixture(), try OldFixture(.killed))
    let writer = try fixture.open(.writer) {
      $0.conversionProgress = { _, _ in Glibc.rename(other.path, fixture.path) }
    }
    #expect(try writer.digest() == OldFile.killed.digest && fixture.directory.names == ["db"])
  }

  // MARK: The readers of copies

  private func isReplaced(_ database: Database) -> Bool {
    do { return try database.withPin { _ in false } } catch { return error == .replaced }
  }

  /// The cases share one wait for the clock.
  @Test func aReaderLeavesItsCopyWhenTheOldFileChanges() throws {
    let fixtures = try (0..<6).map { _ in try OldFixture() }
    let readers = try fixtures.map { try $0.open(.sharedReader) }
    let immutable = try fixtures[0].open(.immutable)
    // A writer converts, and then excludes all opens.
    let writer = try fixtures[0].open(.writer)
    defer { writer.close() }
    // A writer of an earlier release commits in place.
    var bytes = fixtures[1].original
    bytes.store(UInt64(1001), at: 16)
    bytes.sealOldMeta(at: 0)
    try FileHandle(forWritingTo: URL(fileURLWithPath: fixtures[1].path)).write(contentsOf: bytes)
    // Another old file takes the path.
    try OldFile.killed.bytes().write(to: URL(fileURLWithPath: fixtures[2].path), options: .atomic)
    // The last three readers have no better file.
    try Data("no database".utf8).write(to: URL(fileURLWithPath: fixtures[3].path), options: .atomic)
    try FileManager.default.removeItem(atPath: fixtures[4].path)
    for reader in readers[..<3] { #expect(eventually { isReplaced(reader) }) }
    for i in 3...4 { #expect(eventually { isReplaced(readers[i]) || fixtures[i].warnings.withLock { $0.count } == 2 }) }
    for reader in readers[3...] + [immutable] {
      #expect(try !isReplaced(reader) && reader.digest() == OldFile.small.digest)
    }
  }

  @Test func theTrialOfAnOldFileNeitherConvertsNorCopies() throws {
    let (fixture, calls) = (try OldFixture(bytes: Data()), Guarded(0))
    let databases = try [AccessMode.turnWriter, .sharedReader].map {
      try fixture.open($0) { $0.conversionProgress = { _, _ in calls.withLock { $0 += 1 } } }
    }
    try OldFile.small.bytes().write(to: URL(fileURLWithPath: fixture.path), options: .atomic)
    for database in databases { #expect(eventually { isReplaced(database) }) }
    #expect(try calls.withLock { $0 } == 0 && fixture.bytes() == OldFile.small.bytes())
  }

  @Test(arguments: [AccessMode.sharedReader, .immutable]) func aForkedChildReopensItsParentsCopy(_ mode: AccessMode)
    throws
  {
    let fixture = try OldFixture()
    let parents = try fixture.open(mode)
    // Also instantiates the types that the child needs, which another thread's locks could prevent there.
    #expect(try parents.digest() == OldFile.small.digest)
    try FileManager.default.removeItem(atPath: fixture.path)
    let child = unsafeBitCast(dlsym(nil, "fork"), to: (@convention(c) () -> pid_t).self)()
    if child == 0 {
      alarm(300)
      _exit((try? parents.reopen().digest()) == OldFile.small.digest ? 0 : 1)
    }
    var status: Int32 = -1
    waitpid(child, &status, 0)
    #expect(try status == 0 && parents.digest() == OldFile.small.digest)
  }
}
