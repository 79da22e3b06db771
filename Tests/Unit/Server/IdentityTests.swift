// The identity file of a data directory. An initialized store never restarts empty, and stores of release 0.1.0 still
// open.
import CNeedletail
import Foundation
import NeedletailBackend
import NeedletailMVCC
import NeedletailSnapshot
import NeedletailSnapshotTools
import NeedletailWAL
import Testing

@testable import NeedletailMember
@testable import NeedletailServer

@Suite struct IdentityTests {
  private func file(_ path: String) -> URL { URL(fileURLWithPath: path + "/member/identity") }

  /// Creates a directory whose store will have the IDs that release 0.1.0 derives.
  private func prepare(_ path: String) throws {
    try FileManager.default.createDirectory(atPath: path + "/member", withIntermediateDirectories: true)
    var identity = IdentityFile(StoreIdentity(clusterID: 5, memberID: 6), parts: [])
    (identity.logID, identity.diskID) = IdentityFile.idsOfVersion1(identity.store)
    try identity.save(path + "/member")
  }

  /// Rewrites the identity file in the format of release 0.1.0.
  private func asFirstRelease(_ path: String) throws {
    let now = try Data(contentsOf: file(path))
    var bytes = Bytes("NTIDENT1".utf8) + now[8..<24]
    let sum = bytes.withUnsafeBytes { nt_crc32c(0, $0.baseAddress!, $0.count) }
    bytes += (0..<4).map { UInt8(truncatingIfNeeded: sum >> (8 * UInt32($0))) }
    try Data(bytes).write(to: file(path))
  }

  private func expect(_ error: RecoveryError, startingIn path: String, line: Int = #line) {
    #expect(throws: error, "line \(line)") { try RunningNode(path).node.stop() }
  }

  private func remove(_ path: String) throws { try FileManager.default.removeItem(atPath: path) }

  @Test(arguments: [false, true]) func aMemberRefusesToRestartIfItsDatabaseFileOrWALIsMissing(isFirstRelease: Bool)
    throws
  {
    let directory = try TemporaryDirectory()
    let path = directory.path + "/store"
    if isFirstRelease { try prepare(path) }
    let running = try RunningNode(path)
    _ = try running.put([1], [1])
    // In this copy, only the WAL has the data.
    let copy = directory.path + "/killed"
    try RunningNode.copyRunning(path, to: copy)
    running.node.stop()
    for original in [path, copy] {
      if isFirstRelease { try asFirstRelease(original) }
      for lost in [["db"], ["wal"], ["db", "wal"]] {
        let damaged = directory.path + "/damaged"
        try FileManager.default.copyItem(atPath: original, toPath: damaged)
        for name in lost { try remove("\(damaged)/member/\(name)") }
        let error: RecoveryError =
          lost[0] == "db" ? .treeLost(path: damaged + "/member/db") : .logLost(path: damaged + "/member/wal")
        // The failed start creates no file that would let a second start succeed.
        for _ in 1...2 { expect(error, startingIn: damaged) }
        try remove(damaged)
      }
      let whole = try RunningNode(original)
      #expect(try whole.everything() == [[1]: [1]])
      whole.node.stop()
    }
  }

  @Test func startupUpgradesAnOldFormatIdentityFileAndKeepsTheClusterAndMemberIDs() throws {
    let directory = try TemporaryDirectory()
    try prepare(directory.path)
    let running = try RunningNode(directory.path)
    _ = try running.put([1], [1])
    running.node.stop()
    let written = try Data(contentsOf: file(directory.path))
    try asFirstRelease(directory.path)
    for _ in 1...2 {
      let again = try RunningNode(directory.path)
      #expect(again.node.store.identity == running.node.store.identity)
      #expect(try again.everything() == [[1]: [1]])
      again.node.stop()
    }
    #expect(try Data(contentsOf: file(directory.path)) == written)
  }

  /// Covers a directory that release 0.1.0 restored and this release starts first. A start that fails before it creates
  /// the WAL can be repeated.
  @Test func aRestoredDataDirectoryMayLackAWALOnlyUntilItsFirstSuccessfulStart() throws {
    let directory = try TemporaryDirectory()
    let source = directory.path + "/source"
    let running = try RunningNode(source)
    for i in 0..<10 { _ = try running.put([UInt8(i)], [1]) }
    running.node.stop()
    let snapshot = directory.path + "/snapshot"
    // Release 0.1.0 had no table of members.
    try MemberTable.rewrite(source + "/member/db") { $0 = MemberTable() }
    let database = try Database.open(source + "/member/db")
    try database.backup(to: snapshot)
    database.close()
    for isFirstRelease in [false, true] {
      let path = directory.path + "/restored-\(isFirstRelease)"
      _ = try SnapshotRestore.run(snapshot, to: path)
      if isFirstRelease {
        let identity = try #require(try IdentityFile.load(path + "/member")).store
        try remove(path + "/member/db")
        _ = try Database.restore(snapshot, to: path + "/member/db", pageSize: nil, progress: nil, check: nil) {
          header in
          var words = header.words
          (words[StoreWord.clusterID], words[StoreWord.memberID]) = (identity.clusterID, identity.memberID)
          (words[StoreWord.appliedIndex], words[StoreWord.appliedTerm]) = (0, 0)
          return words
        }
        try asFirstRelease(path)
      }
      #expect(throws: RecoveryError.self) {
        try RunningNode(path) { $0.makeLogDevice = { () throws(WALError) in throw .closed } }.node.stop()
      }
      let restored = try RunningNode(path)
      #expect(try restored.everything().count == 10)
      _ = try restored.put([100], [1])
      restored.node.stop()
      try remove(path + "/member/wal")
      expect(.logLost(path: path + "/member/wal"), startingIn: path)
    }
  }
}
