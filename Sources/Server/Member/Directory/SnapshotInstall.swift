// The files with which a peer's data replaces this member's database.
import Glibc
import NeedletailBackend
import NeedletailSystem

package struct SnapshotInstall: Sendable {
  private let member: String
  private let file: IdentityFile

  package init(_ directory: DataDirectory) {
    member = directory.path + "/member"
    file = directory.identityFile
  }

  /// The file to which a snapshot is downloaded.
  package var downloadPath: String { member + "/incoming.snapshot" }
  package var damagedPath: String { databasePath + ".damaged" }
  private var incomingPath: String { member + "/incoming.db" }
  private var databasePath: String { member + "/db" }

  /// See `Rescue`. A crash leaves the old database, none, or the placeholder.
  package func beginRescue(_ options: DatabaseOptions) throws(RecoveryError) {
    unlink(incomingPath)
    let database: Database
    do { database = try Database.open(incomingPath, options) } catch { throw .database(error) }
    do {
      defer { database.close() }
      try Rescue.mark(database, file)
    }
    try moveDatabaseAside()
    try MemberFile.move(incomingPath, to: databasePath)
  }

  /// Runs before the database is opened.
  package func removeUnfinishedFiles() {
    for path in [downloadPath, incomingPath] { unlink(path) }
  }

  /// Keeps a corrupt database, because it may be the last copy of some data.
  package func moveDatabaseAside() throws(RecoveryError) {
    do { try MemberFile.move(databasePath, to: damagedPath) } catch .system(_, _, ENOENT) {
      try MemberFile(member).sync()
    }
  }
}
