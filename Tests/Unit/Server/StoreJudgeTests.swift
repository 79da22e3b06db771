// Stores with intact pages but values that no server writes. Opening, checking and restoring all reject them.
import Foundation
import NeedletailBackend
import NeedletailMVCC
import NeedletailSnapshot
import NeedletailSnapshotTools
import NeedletailTransport
import Testing

@testable import NeedletailMember
@testable import NeedletailServer

@Suite struct StoreJudgeTests {
  /// A stopped server's directory whose database file was changed.
  private func changedDirectory(_ change: (WriteBatch) throws -> Void) throws -> TemporaryDirectory {
    let directory = try TemporaryDirectory()
    let running = try RunningNode(directory.path)
    for i in 0..<9 { _ = try running.put([UInt8(i)], [1]) }
    running.node.stop()
    let database = try Database.open(directory.path + "/member/db")
    defer { database.close() }
    try database.write(change)
    try database.checkpoint()
    return directory
  }

  private static let lease = Bytes(repeating: 0, count: 7) + [5]

  private func damages() -> [(String, (WriteBatch) throws -> Void)] {
    [
      ("revision 18446744073709551615", { $0.setWord(StoreWord.revision, .max) }),
      ("compacted at 18446744073709551615", { $0.setWord(StoreWord.compactedRevision, .max) }),
      (
        "18446744073 seconds",
        { batch in
          let record = [18_446_744_073, 0].flatMap { n in (0..<8).map { UInt8(truncatingIfNeeded: n >> ($0 * 8)) } }
          let tree = try batch.openTree("lease")
          try StoreJudgeTests.lease.withUnsafeBytes { name in
            try record.withUnsafeBytes { try batch.put(tree, name, $0) }
          }
        }
      ),
    ]
  }

  @Test func anOutOfRangeRevisionOrLeaseTTLIsRejectedAtStartupAndBySnapshotVerifyAndRestore() throws {
    for (text, change) in damages() {
      let directory = try changedDirectory(change)
      let rejection = #expect(throws: RecoveryError.self) { _ = try RunningNode(directory.path) }
      let words = rejection.map { "\($0)" } ?? ""
      #expect(words.contains(text) && words.contains("snapshot restore"), "\(words)")

      let database = try Database.open(directory.path + "/member/db")
      defer { database.close() }
      #expect(try StoreValidator.problem(of: database.entries())?.contains(text) == true)
      let file = directory.path + "/snapshot"
      _ = try database.entries().backup(to: file, prepare: StoreFields.prepare)
      let verified = #expect(throws: SnapshotError.self) { try StoreValidator.verify(SnapshotReader(file)) }
      #expect(verified.map { "\($0)".contains(text) } == true)
      let target = directory.path + "/restored"
      #expect(throws: RecoveryError.self) { _ = try SnapshotRestore.run(file, to: target) }
      #expect(!FileManager.default.fileExists(atPath: target))
    }
  }

  @Test func aStoreWithValidRevisionsAndLeasesPassesValidationAndRestoresFromASnapshotFile() throws {
    let directory = try changedDirectory { _ in }
    let database = try Database.open(directory.path + "/member/db")
    #expect(try StoreValidator.problem(of: database.entries()) == nil)
    let file = directory.path + "/snapshot"
    _ = try database.entries().backup(to: file, prepare: StoreFields.prepare)
    database.close()
    try StoreValidator.verify(SnapshotReader(file))
    _ = try SnapshotRestore.run(file, to: directory.path + "/restored")
    let running = try RunningNode(directory.path + "/restored")
    #expect(try running.everything().count == 9)
    running.node.stop()
  }

  /// The stored name of a long key has a length that depends on the page size. A copy with larger pages keeps the names
  /// of the smaller ones.
  @Test func longKeysStayAttachedToTheirLeasesAfterThePageSizeIsIncreased() throws {
    let directory = try TemporaryDirectory()
    var running = try RunningNode(directory.path)
    let keys = [Bytes(repeating: 1, count: 1000), Bytes(repeating: 2, count: 995), Bytes(repeating: 3, count: 10)]
    for id in Int64(1)...2 { _ = try running.read(running.grant(1_000, id: id)) }
    for key in keys {
      let address = try running.propose(put: key, [1], lease: 1)
      #expect(running.sink.wait(for: address)?.status == .ok)
    }
    running.node.stop()
    let path = directory.path + "/member/db"
    let database = try Database.open(path)
    try database.compact(to: path + ".large", pageSize: 16_384)
    database.close()
    try FileManager.default.removeItem(atPath: path)
    try FileManager.default.moveItem(atPath: path + ".large", toPath: path)

    running = try RunningNode(directory.path)
    #expect(try Set(running.timeToLive(1, keys: true).keys) == Set(keys))
    // One key moves to another lease. The others are deleted with their lease.
    let address = try running.propose(put: keys[0], [2], lease: 2)
    #expect(running.sink.wait(for: address)?.status == .ok)
    #expect(try running.revoke(1).status == .ok)
    #expect(try running.everything().keys.sorted { $0.count < $1.count } == [keys[0]])
    #expect(try running.timeToLive(2, keys: true).keys == [keys[0]])
    #expect(running.failures.all.isEmpty)
    running.node.stop()
  }
}
