// Backups during concurrent writes, restores from them, and failing disks.

import Foundation
import NeedletailBackend
import Synchronization
import TestSupport
import Testing
import NeedletailSystem

@testable import NeedletailSnapshot

struct BackupTests {
  @Test(arguments: seeds(4)) func aBackupRestoresTheSameContentsAtAnyPageSize(seed: UInt64) throws {
    let directory = try TemporaryDirectory()
    var random = SeededGenerator(seed)
    let database = try openDatabase(directory.file("db"), pageSize: 4096)
    try fill(database, &random, entries: 1000, largest: 1_900_000)
    let expected = try database.contents()
    try database.backup(to: directory.file("snapshot"))
    database.close()
    for pageSize in [nil, 512, 65536] {
      let path = directory.file("restored\(pageSize ?? 0)")
      try Database.restore(directory.file("snapshot"), to: path, pageSize: pageSize)
      let restored = try openDatabase(path)
      #expect(restored.pageSize == pageSize ?? 4096)
      #expect(try restored.contents() == expected, "seed \(seed)")
      #expect(try restored.check().problems == [])
      try restored.put("later", [1], [2])
      try restored.checkpoint()
      restored.close()
    }
    #expect(directory.names == ["db", "restored0", "restored512", "restored65536", "snapshot"])
  }

  enum Copy: CaseIterable { case backup, compact }

  @Test(arguments: Copy.allCases, [true, false])
  func aCloseDuringACopyUnlocksTheFileWhenTheCopyEnds(copy: Copy, completes: Bool) throws {
    let directory = try TemporaryDirectory()
    let (path, output) = (directory.file("db"), directory.file("copy"))
    let database = try openDatabase(path)
    try database.update(.published) { update in
      let tree = try update.tree("t")
      for i in 0..<5000 { try update.put("\(i)", "value", in: tree) }
    }
    var closes = 0
    func close(_: SnapshotProgress) -> Bool {
      database.close()
      closes += 1
      #expect(throws: DatabaseError.inUse(path: path)) { try Database.open(path) }
      return completes
    }
    do {
      switch copy {
      case .backup: try database.backup(to: output, progress: close)
      case .compact: try database.compact(to: output, progress: close)
      }
    } catch .cancelled {}
    #expect(closes > 0 && directory.names.contains("copy") == completes)
    // Releasing the database would unlock the file too.
    try withExtendedLifetime(database) { try Database.open(path).close() }
  }

  /// A backup replaces the file at its path, but never the database itself, under any name.
  @Test func aBackupNeverOverwritesItsDatabase() throws {
    let directory = try TemporaryDirectory()
    let path = directory.file("db")
    let database = try openDatabase(path)
    try database.put("k", [1], [2])
    symlink(path, directory.file("link"))
    link(path, directory.file("other"))
    for output in ["db", "link", "other"] {
      let output = directory.file(output)
      #expect(throws: SnapshotError.database(.inUse(path: output))) { try database.backup(to: output) }
    }
    #expect(try database.check().isClean)
    #expect(directory.names == ["db", "link", "other"])
  }

  /// A backup replaces only a file or a link, never a pipe, a device or a directory.
  @Test func aBackupNeverReplacesAPipeOrDirectory() throws {
    let directory = try TemporaryDirectory()
    let database = try openDatabase(directory.file("db"))
    mkfifo(directory.file("pipe"), 0o600)
    mkdir(directory.file("folder"), 0o700)
    for output in ["pipe", "folder"] {
      let output = directory.file(output)
      #expect(throws: SnapshotError.exists(path: output)) { try database.backup(to: output) }
    }
    #expect(directory.names == ["db", "folder", "pipe"])
  }

  /// A writer runs concurrently. Each backup holds exactly one state that the writer published.
  @Test(arguments: seeds(2)) func aBackupTakenDuringConcurrentWritesHoldsExactlyOneCommittedState(seed: UInt64) throws {
    let directory = try TemporaryDirectory()
    let database = try openDatabase(directory.file("db"))
    let isOver = Atomic<Bool>(false)
    /// A digest of each published state, by its number in word 0: the writer models what it writes.
    let states = States()
    let thread = Thread {
      var random = SeededGenerator(seed)
      var model: [[UInt8]: [UInt8]] = [:]
      var number: UInt64 = 0
      while !isOver.load(ordering: .relaxed) {
        number += 1
        try? database.write { batch in
          let tree = try batch.openTree("t")
          for _ in 0..<50 {
            let key = Array("key\(random.below(3000))".utf8)
            if random.below(4) == 0 {
              _ = try key.withUnsafeBytes { try batch.delete(tree, $0) }
              model[key] = nil
            } else {
              let value = [UInt8](repeating: UInt8(random.below(256)), count: random.below(900))
              try key.withUnsafeBytes { key in try value.withUnsafeBytes { try batch.put(tree, key, $0) } }
              model[key] = value
            }
          }
          batch.setWord(0, number)
          states.note(number, model.hashValue)
        }
        if number % 20 == 0 { try? database.checkpoint() }
      }
    }
    thread.start()
    defer { isOver.store(true, ordering: .relaxed) }
    var seen: Set<UInt64> = []
    for round in 0..<1_000 where round < 15 || seen.count <= 5 {
      usleep(20_000)
      let path = directory.file("snapshot\(round)")
      try database.backup(to: path)
      let reader = try SnapshotReader(path)
      var found: [[UInt8]: [UInt8]] = [:]
      while try reader.next({ (_, key, value) throws(SnapshotError) in found[[UInt8](key)] = [UInt8](value) }) {}
      let number = reader.header.words[0]
      #expect(states.digest(number) == (number == 0 ? nil : found.hashValue), "seed \(seed) state \(number)")
      seen.insert(number)
    }
    #expect(seen.count > 5)
    isOver.store(true, ordering: .relaxed)
    while !thread.isFinished { usleep(1000) }
    #expect(database.statistics.readers == 0)
    database.close()
  }

  /// Sendable: guarded by its lock, which the thread sanitizer knows.
  private final class States: @unchecked Sendable {
    private let lock = NSLock()
    private var digests: [UInt64: Int] = [:]

    func note(_ number: UInt64, _ digest: Int) { lock.withLock { digests[number] = digest } }
    func digest(_ number: UInt64) -> Int? { lock.withLock { digests[number] } }
  }

  /// A fault at every call gives a typed error. The final name keeps the old file or none, never a partial one.
  @Test(arguments: ["ENOSPC", "EIO", "short", "crash"])
  func aFailureOrCrashAtAnySystemCallNeverLeavesAPartialBackupUnderItsFinalName(fault: String) throws {
    let directory = try TemporaryDirectory()
    let database = try openDatabase(directory.file("db"))
    defer { database.close() }
    var random = SeededGenerator(5)
    try fill(database, &random, entries: 1000, largest: 500_000)
    let path = directory.file("snapshot")
    for isReplacing in [false, true] {
      var at = 0
      while true {
        if isReplacing { try write([1, 2, 3], path) } else { unlink(path) }
        let faults = Faults(at: at, fault)
        let error = failure { () throws(SnapshotError) in
          _ = try database.entries().backup(to: path, calls: faults.calls)
        }
        guard faults.hasFailed else {
          #expect(error == nil)
          break
        }
        // A short write is no failure: the rest follows.
        #expect((error == nil) == (fault == "short"))
        switch error {
        case nil, .noSpace, .io: break
        default: Issue.record("\(fault) at call \(at): \(String(describing: error))")
        }
        if FileManager.default.fileExists(atPath: path) {
          let bytes = try read(path)
          if !(isReplacing && bytes == [1, 2, 3]) { try SnapshotReader(path).verify() }
        } else {
          #expect(!isReplacing, "\(fault) at call \(at) lost the old file")
        }
        if fault != "crash" { #expect(!directory.names.contains("snapshot.part"), "\(fault) at call \(at)") }
        at += 1
      }
      #expect(at >= (fault == "short" ? 3 : 6))
    }
  }

  /// Fails the call with a given number, counting every call that can fail. After a crash, all calls fail.
  private final class Faults {
    private(set) var hasFailed = false
    private var count = 0
    private let at: Int
    private let fault: String

    init(at: Int, _ fault: String) {
      self.at = at
      self.fault = fault
    }

    private func fails() -> Bool {
      if hasFailed, fault == "crash" { return true }
      count += 1
      guard count - 1 == at else { return false }
      hasFailed = true
      return true
    }

    private func error() -> Int32 {
      errno = fault == "ENOSPC" ? ENOSPC : EIO
      return -1
    }

    var calls: FileCalls {
      var calls = FileCalls()
      if fault != "short" {
        calls.open = { [self] in fails() ? error() : Glibc.open($0, $1, $2) }
        calls.sync = { [self] in fails() ? error() : fsync($0) }
        calls.rename = { [self] in fails() ? error() : Glibc.rename($0, $1) }
      }
      if fault == "crash" { calls.unlink = { [self] in hasFailed ? error() : Glibc.unlink($0) } }
      calls.write = { [self] descriptor, bytes in
        guard fails() else { return Glibc.write(descriptor, bytes.baseAddress, bytes.count) }
        if fault == "short" { return Glibc.write(descriptor, bytes.baseAddress, max(1, bytes.count / 2)) }
        if fault == "crash" { _ = Glibc.write(descriptor, bytes.baseAddress, bytes.count / 2) }
        return Int(error())
      }
      return calls
    }
  }

  /// The data is on disk before the name is, and the name before the call returns.
  @Test func aBackupSyncsTheFileThenRenamesThenSyncsTheDirectory() throws {
    let directory = try TemporaryDirectory()
    let database = try openDatabase(directory.file("db"))
    defer { database.close() }
    try database.put("t", [1], [2])
    let path = directory.file("snapshot")
    var order: [String] = []
    var names: [Int32: String] = [:]
    var calls = FileCalls()
    calls.open = {
      let descriptor = Glibc.open($0, $1, $2)
      names[descriptor] = $0
      order.append("open \($0)")
      return descriptor
    }
    calls.write = {
      if order.last != "write" { order.append("write") }
      return Glibc.write($0, $1.baseAddress, $1.count)
    }
    calls.sync = {
      order.append("sync \(names[$0] ?? "")")
      return fsync($0)
    }
    calls.rename = {
      order.append("rename to \($1)")
      return Glibc.rename($0, $1)
    }
    _ = try database.entries().backup(to: path, calls: calls)
    #expect(
      order == [
        "open \(path).part", "write", "sync \(path).part", "rename to \(path)", "open \(directory.path)",
        "sync \(directory.path)",
      ])
  }

  @Test func aRestoreNeverOverwritesAnExistingFile() throws {
    let directory = try TemporaryDirectory()
    let database = try openDatabase(directory.file("db"))
    try database.put("t", [1], [2])
    try database.backup(to: directory.file("snapshot"))
    database.close()
    let path = directory.file("db")
    let before = try read(path)
    #expect(
      failure { () throws(SnapshotError) in try Database.restore(directory.file("snapshot"), to: path) }
        == .exists(path: path))
    #expect(try read(path) == before)
    #expect(directory.names == ["db", "snapshot"])
  }

  /// A corrupt snapshot creates no database, however late the corruption is found.
  @Test func restoringACorruptSnapshotCreatesNoFile() throws {
    let directory = try TemporaryDirectory()
    let database = try openDatabase(directory.file("db"))
    var random = SeededGenerator(6)
    try fill(database, &random, entries: 1000, largest: 1_900_000)
    try database.backup(to: directory.file("snapshot"))
    database.close()
    var bytes = try read(directory.file("snapshot"))
    bytes[bytes.count - 1] ^= 1
    try write(bytes, directory.file("damaged"))
    let error = failure { () throws(SnapshotError) in
      try Database.restore(directory.file("damaged"), to: directory.file("new"))
    }
    guard case .damaged(.digest, _) = error else {
      Issue.record("\(String(describing: error))")
      return
    }
    #expect(directory.names == ["damaged", "db", "snapshot"])
  }

  @Test func aCancelledBackupLeavesNoFileOrReader() throws {
    let directory = try TemporaryDirectory()
    let database = try openDatabase(directory.file("db"))
    defer { database.close() }
    try database.put("t", [1], [2])
    #expect(
      failure { () throws(SnapshotError) in try database.backup(to: directory.file("snapshot")) { _ in false } }
        == .cancelled)
    #expect(directory.names == ["db"])
    #expect(database.statistics.readers == 0)
  }

  /// The copy may have another page size.
  @Test(.tags(.long), arguments: seeds(2)) func defragmentingKeepsTheContentsAndFillsPagesToOver80Percent(seed: UInt64)
    throws
  {
    let directory = try TemporaryDirectory()
    var random = SeededGenerator(seed)
    let database = try openDatabase(directory.file("db"))
    defer { database.close() }
    for _ in 0..<6 {
      try fill(database, &random, entries: 4000, largest: 100_000)
      try database.checkpoint()
    }
    let expected = try database.contents()
    for pageSize in [nil, 1024, 16384] {
      let path = directory.file("compacted\(pageSize ?? 0)")
      try database.compact(to: path, pageSize: pageSize)
      let copy = try openDatabase(path)
      #expect(try copy.contents() == expected)
      let report = try copy.check()
      #expect(report.problems == [])
      let pages = report.trees.reduce(0) { $0 + $1.leafPages + $1.branchPages }
      let used = report.trees.reduce(0) { $0 + $1.usedBytes }
      #expect(used * 100 / (pages * UInt64(copy.pageSize)) > 80)
      copy.close()
    }
  }

  /// The features of the second file format: keys too long for a page, more than 48 trees, and the gap of a dropped
  /// tree.
  @Test func longKeysAndManyTreesArePreservedByRestoringDefragmentingOrSalvagingADatabase() throws {
    let directory = try TemporaryDirectory()
    let database = try openDatabase(directory.file("db"))
    let bytes: [UInt8] = [1, 2]
    for length in [900, 1000, 1001, 20_000, 70_000, 3 << 20] {
      for last: UInt8 in [1, 2] { try database.put("t", [UInt8](repeating: 1, count: length) + [last], [last]) }
    }
    try database.update(.published) { update in
      for i in 0..<60 { try update.put(bytes.span.bytes, bytes.span.bytes, in: update.tree("tree \(i)")) }
      for i in [3, 55] { try update.dropTree("tree \(i)") }
    }
    let expected = try database.contents()
    #expect(expected.trees[0].count == 12 && expected.names.count == 49 && expected.names[4] == "")
    try database.backup(to: directory.file("snapshot"))
    try database.compact(to: directory.file("compact"), pageSize: 512)
    database.close()
    try Database.restore(directory.file("snapshot"), to: directory.file("restored"), pageSize: 16384)
    let salvage = try Salvage(directory.file("db"))
    _ = try salvage.backup(to: directory.file("salvaged"))
    #expect(salvage.losses == [])
    try Database.restore(directory.file("salvaged"), to: directory.file("again"))
    for name in ["compact", "restored", "again"] {
      let copy = try openDatabase(directory.file(name))
      #expect(try copy.contents() == expected, "\(name)")
      copy.close()
    }
  }

  /// A salvage never replaces the corrupt file, because the rest of it may be recovered later.
  @Test func salvagingADatabaseFileRefusesToWriteTheRecoveredDataOverThatFile() throws {
    let directory = try TemporaryDirectory()
    let path = directory.file("db")
    let database = try openDatabase(path)
    try database.put("t", [1], [2])
    database.close()
    let before = try read(path)
    let salvage = try Salvage(path)
    #expect(
      failure { () throws(SnapshotError) in
        _ = try salvage.backup(to: path)
      } == .database(.inUse(path: path)))
    #expect(try read(path) == before)
    #expect(directory.names == ["db"])
  }

  /// No file descriptor is left to resume a partial file. The partial file must remain.
  @Test func aPartialBackupFileIsKeptIfReopeningItToResumeFails() throws {
    let directory = try TemporaryDirectory()
    let path = directory.file("snapshot")
    let part = try AtomicFile(path)
    let bytes: [UInt8] = [1, 2, 3]
    try bytes.withUnsafeBytes { try part.write($0) }
    part.keepPartialFile()
    var calls = FileCalls()
    calls.open = { _, _, _ in
      errno = EMFILE
      return -1
    }
    #expect(throws: SnapshotError.self) { _ = try AtomicFile(path, resuming: true, calls: calls) }
    #expect(access(path + ".part", F_OK) == 0)
  }
}
