// Another member's snapshot in the place of a tree that is damaged or gone, before the member starts.
//
// The new tree gets its name when it is whole and on disk. The next start puts it in the old one's place; its table of members says
// where the log begins then. A crash at any moment leaves the one or the other.
import Glibc
import NeedletailBackend
import NeedletailMVCC
import NeedletailSnapshot
import NeedletailWAL

package struct SnapshotInstall: Sendable {
  private let member: String
  private let store: StoreIdentity
  private let diskID: UInt64

  package init(_ directory: DataDirectory) {
    member = directory.path + "/member"
    store = directory.identity
    diskID = directory.identityFile.diskID
  }

  /// Where the snapshot's bytes go as they come.
  package var downloadPath: String { member + "/incoming.snapshot" }
  private var incomingPath: String { member + "/incoming.db" }
  private var readyPath: String { member + "/installed.db" }
  private var databasePath: String { member + "/db" }

  /// Makes a tree of what was downloaded. Durable on return: the next start takes it.
  package func prepare() throws(RecoveryError) {
    unlink(incomingPath)
    do throws(SnapshotError) {
      _ = try Database.restore(
        downloadPath, to: incomingPath, pageSize: nil, progress: nil, check: StoreJudge.entryCheck
      ) { header in
        var words = header.words
        words[StoreWord.memberID] = store.memberID
        return words
      }
    } catch {
      throw .snapshot(error)
    }
    let applied = try SnapshotInstall.applied(incomingPath)
    try MemberTable.rewrite(incomingPath) { table in
      table.logBegin = applied
      table.diskID = diskID
    }
    guard rename(incomingPath, readyPath) == 0 else {
      throw .system(operation: "rename", path: incomingPath, code: errno)
    }
    try DataDirectory.syncDirectory(member)
    unlink(downloadPath)
  }

  /// At a start, before the tree is opened: puts a tree that is ready in its place. One that the log has overtaken goes.
  package func finish() throws(RecoveryError) {
    for path in [downloadPath, incomingPath] { unlink(path) }
    guard access(readyPath, F_OK) == 0 else { return }
    guard try SnapshotInstall.applied(readyPath) > currentApplied() else {
      unlink(readyPath)
      return
    }
    guard rename(readyPath, databasePath) == 0 else { throw .system(operation: "rename", path: readyPath, code: errno) }
    try DataDirectory.syncDirectory(member)
  }

  /// Of the tree that is there; 0 where it is gone, or damaged, and so to be replaced.
  private func currentApplied() throws(RecoveryError) -> UInt64 {
    guard access(databasePath, F_OK) == 0 else { return 0 }
    do throws(RecoveryError) { return try SnapshotInstall.applied(databasePath) } catch {
      guard error.isOfTree else { throw error }
      try setTreeAside()
      return 0
    }
  }

  /// Keeps a damaged tree for whoever wants to look at it. What `prepare` made takes its place at the next start.
  package func setTreeAside() throws(RecoveryError) {
    let path = databasePath + ".damaged"
    guard rename(databasePath, path) == 0 || errno == ENOENT else {
      throw .system(operation: "rename", path: databasePath, code: errno)
    }
    try DataDirectory.syncDirectory(member)
  }

  private static func applied(_ path: String) throws(RecoveryError) -> UInt64 {
    var options = DatabaseOptions()
    options.readOnly = true
    options.create = false
    let database: Database
    do { database = try Database.open(path, options) } catch { throw .database(error) }
    defer { database.close() }
    return database.durableWords[StoreWord.appliedIndex]
  }
}
