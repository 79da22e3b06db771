// Which existing files a backup replaces.

import Foundation
import NeedletailBackend
import TestSupport
import Testing

@testable import NeedletailSnapshot

private let lmdbMagic: [UInt8] = [0xDE, 0xC0, 0xEF, 0xBE]
private let boltMagic: [UInt8] = [0xED, 0xDA, 0x0C, 0xED]

private func zeros(_ count: Int) -> [UInt8] { [UInt8](repeating: 0, count: count) }

private func createDatabase(_ path: String, pageSize: Int = 4096) throws {
  let database = try openDatabase(path, pageSize: pageSize)
  defer { database.close() }
  // Two checkpoints write both meta pages.
  for value: UInt8 in [1, 2] {
    try database.put("t", [1], [value])
    try database.checkpoint()
  }
}

final class DestinationTests {
  private let directory: TemporaryDirectory
  private let source: Database
  private let output: String

  init() throws {
    directory = try TemporaryDirectory()
    output = directory.file("output")
    try createDatabase(directory.file("db"))
    source = try openDatabase(directory.file("db"))
  }

  deinit { source.close() }

  private func expectRefusal(for path: String) throws {
    let (bytes, names) = (try read(path), directory.names)
    #expect(throws: SnapshotError.exists(path: path)) { try self.source.backup(to: self.output) }
    #expect(try read(path).equals(bytes))
    #expect(directory.names == names)
    #expect(AtomicFile.message(for: .exists(path: path)).contains("is a database"))
  }

  @Test(arguments: ["", ".part"]) func aBackupReplacesNoIdleDatabase(suffix: String) throws {
    try createDatabase(output + suffix)
    try expectRefusal(for: output + suffix)
  }

  @Test(arguments: ["", ".part"]) func aBackupReplacesNoLinkToADatabase(suffix: String) throws {
    try createDatabase(directory.file("other"))
    try #require(symlink("other", output + suffix) == 0)
    try expectRefusal(for: output + suffix)
  }

  @Test func aBackupWritesThroughNoLink() throws {
    try write([1, 2, 3], directory.file("other"))
    try #require(symlink("other", output + ".part") == 0)
    #expect(throws: SnapshotError.exists(path: output + ".part")) { try self.source.backup(to: self.output) }
    #expect(try read(directory.file("other")) == [1, 2, 3])
  }

  @Test(arguments: ["pipe", "descriptor", "closed descriptor"]) func aBackupReplacesNoLinkToAStream(kind: String) throws
  {
    let descriptor = open(directory.file("redirected"), O_CREAT | O_WRONLY, 0o600)
    defer { close(descriptor) }
    try #require(mkfifo(directory.file("pipe"), 0o600) == 0)
    let target = kind == "pipe" ? "pipe" : "/proc/self/fd/\(kind == "descriptor" ? descriptor : 1 << 20)"
    try #require(symlink(target, directory.file("stdout")) == 0 && symlink("stdout", output) == 0)
    for path in [output, directory.file("stdout")] {
      #expect(throws: SnapshotError.exists(path: path)) { try self.source.backup(to: path) }
      #expect(AtomicFile.message(for: .exists(path: path)).contains("not a regular file"))
    }
  }

  @Test func aBackupReplacesNoSegmentOfALog() throws {
    try write(zeros(4) + Array("NTLG".utf8) + zeros(4088), output)
    try expectRefusal(for: output)
  }

  @Test(arguments: [512, 4096, 8192, 16384, 32768, 65536])
  func aBackupReplacesNoDatabaseWhoseFirstMetaPageIsDestroyed(pageSize: Int) throws {
    try createDatabase(output, pageSize: pageSize)
    try write(zeros(4096) + read(output).dropFirst(4096), output)
    try expectRefusal(for: output)
  }

  @Test(arguments: [12, 16, 24, 4096 + 16]) func aBackupReplacesNoLMDBDatabase(magicOffset: Int) throws {
    try write(zeros(magicOffset) + lmdbMagic + zeros(4096), output)
    try expectRefusal(for: output)
  }

  @Test func aDatabaseThatAppearsDuringABackupIsKept() throws {
    let other = directory.file("other")
    try createDatabase(other)
    let bytes = try read(other)
    #expect(throws: SnapshotError.exists(path: output)) {
      try self.source.backup(to: self.output) { _ in
        rename(other, self.output)
        return true
      }
    }
    #expect(try read(output).equals(bytes))
    #expect(directory.names == ["db", "output"])
  }

  @Test func aSalvageReplacesNoDatabase() throws {
    try createDatabase(directory.file("corrupt"))
    try createDatabase(output)
    let salvage = try Salvage(directory.file("corrupt"))
    #expect(throws: SnapshotError.exists(path: output)) { try salvage.backup(to: self.output) }
    #expect(directory.names == ["corrupt", "db", "output"])
  }

  @Test func aBackupNeverWritesIntoAPipe() throws {
    try #require(mkfifo(directory.file("pipe"), 0o600) == 0 && symlink("pipe", output + ".part") == 0)
    #expect(throws: SnapshotError.exists(path: output + ".part")) { try self.source.backup(to: self.output) }
  }

  @Test(arguments: ["", ".part"]) func aBackupReplacesSnapshotsAndOtherFiles(suffix: String) throws {
    try source.backup(to: output)
    let snapshots: [[UInt8]] = [try read(output), zeros(16) + boltMagic]
    // Values in a snapshot may resemble a meta page.
    let disguised: [[UInt8]] = snapshots.map { $0 + zeros(8192 - $0.count) + Array("NEEDLETL".utf8) }
    let others: [[UInt8]] = [[], Array("NEEDLE".utf8), zeros(70_000)]
    for bytes in snapshots + disguised + others {
      try write(bytes, output + suffix)
      try source.backup(to: output)
      try SnapshotReader(output).verify()
    }
  }
}
