// Kills and power failures during a conversion. The files are real, and a model says what of them is durable.

import Foundation
import NeedletailSystem
import TestSupport
import Testing

@testable import NeedletailBackend

struct ConversionCrashTests {
  /// A directory's files.
  private typealias Image = [String: Data]

  /// A file's contents are durable when it has been synced. A rename may be at any time, and is after a directory's
  /// sync.
  private struct Disk {
    var syncedCopy = Data()
    var isRenamed = false
    var isRenameDurable = false
    var images: Set<Image> = []

    mutating func crash(_ fixture: OldFixture) {
      let killed = Image(uniqueKeysWithValues: fixture.directory.names.map { ($0, fixture.bytes($0) ?? Data()) })
      images.insert(killed)
      if !isRenameDurable {
        images.insert(["db": isRenamed ? fixture.original : killed["db"] ?? Data(), "db.converting": syncedCopy])
      }
      if isRenamed { images.insert(["db": syncedCopy]) }
    }
  }

  @Test(arguments: [OldFile.deep, .killed]) func aKillOrAPowerFailureAtAnyStepLosesNothing(_ file: OldFile) throws {
    let (fixture, disk) = (try OldFixture(file), Guarded(Disk()))
    @Sendable func step(_ call: (inout Disk) -> Void) -> Int32 {
      disk.withLock {
        $0.crash(fixture)
        call(&$0)
        $0.crash(fixture)
      }
      return 0
    }
    var options = DatabaseOptions()
    options.updateMemory = 0
    options.conversionProgress = { _, _ in _ = step { _ in } }
    options.conversionSystem.sync = { copy in
      step { $0.syncedCopy = FileManager.default.contents(atPath: "/proc/self/fd/\(copy)") ?? Data() }
    }
    options.conversionSystem.rename = { from, to in step { $0.isRenamed = Glibc.rename(from, to) == 0 } }
    options.conversionSystem.syncDirectory = { path in
      #expect(FileLock.hasWriter(path))
      _ = step { $0.isRenameDurable = $0.isRenamed }
    }
    let old = try #require(try OldDatabase(path: fixture.path, as: .writer))
    #expect(try Conversion.replace(old, options) != nil && disk.withLock { $0.isRenameDurable })
    old.close()

    let images = disk.withLock { $0.images }
    #expect(images.count >= 4)
    for image in images {
      let after = try OldFixture(bytes: Data())
      for (name, bytes) in image { try bytes.write(to: URL(fileURLWithPath: after.directory.file(name))) }
      #expect(try after.open(.reader).digest() == file.digest)
      let writer = try after.open(.writer)
      #expect(try writer.digest() == file.digest && writer.check().isClean && after.directory.names == ["db"])
    }
  }

  @Test(arguments: [AccessMode.writer, .sharedWriter, .turnWriter])
  func theNextWriterSyncsTheDirectoryIfTheConverterMayNotHave(_ mode: AccessMode) throws {
    let (fixture, syncs) = (try OldFixture(), Guarded(0))
    func open(_ mode: AccessMode) throws -> Database {
      try fixture.open(mode) { $0.conversionSystem.syncDirectory = { _ in syncs.withLock { $0 += 1 } } }
    }
    #expect(throws: DatabaseError.closed) {
      try fixture.open(mode) { $0.conversionSystem.syncDirectory = { (_) throws(DatabaseError) in throw .closed } }
    }
    // A writer that joins this reader decodes no meta page.
    let reader = mode.isShared ? try open(.sharedReader) : nil
    #expect(syncs.withLock { $0 } == 0)
    let writer = try open(mode)
    #expect(syncs.withLock { $0 } == 1 && writer.conversion == nil)
    try writer.update(.durable) { try $0.put("key", "", in: $0.tree("new")) }
    for database in [reader, writer] { database?.close() }
    try open(mode).close()
    #expect(syncs.withLock { $0 } == 1)
  }

  @Test func aFileThatWasNeverConvertedNeedsNoSuchSync() throws {
    let fixture = try OldFixture(bytes: Data())
    for _ in 0..<8 {
      try fixture.open(.writer) { $0.conversionSystem.syncDirectory = { _ in Issue.record("synced") } }.close()
    }
    #expect(try fixture.open(.reader).lives == 8)
  }

  @Test(arguments: [0, 4096]) func eitherMetaPageOfANewCopyHasAllEntries(_ offset: Int) throws {
    let fixture = try OldFixture()
    try fixture.open(.turnWriter).close()
    var bytes = try #require(fixture.bytes())
    bytes[offset + 100] ^= 1
    #expect(try OldFixture(bytes: bytes).open(.writer).digest() == OldFile.small.digest)
  }
}
