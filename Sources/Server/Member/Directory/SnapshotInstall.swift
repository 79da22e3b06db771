// The files with which a peer's data replaces this member's database.
import Glibc
import NeedletailBackend
import NeedletailMVCC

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
  private var readyPath: String { member + "/installed.db" }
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
    guard rename(incomingPath, databasePath) == 0 else {
      throw .system(operation: "rename", path: incomingPath, code: errno)
    }
    try DataDirectory.syncDirectory(member)
  }

  /// Runs before the database is opened. Removes unfinished files, and completes a rescue that release 0.3.0 has prepared.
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

  /// The applied index of the current database. 0 if it is missing or corrupt, and must therefore be replaced.
  private func currentApplied() throws(RecoveryError) -> UInt64 {
    guard access(databasePath, F_OK) == 0 else { return 0 }
    do throws(RecoveryError) { return try SnapshotInstall.applied(databasePath) } catch {
      guard error.isDatabaseFailure else { throw error }
      try moveDatabaseAside()
      return 0
    }
  }

  /// Keeps a corrupt database, because it may be the last copy of some data.
  package func moveDatabaseAside() throws(RecoveryError) {
    guard rename(databasePath, damagedPath) == 0 || errno == ENOENT else {
      throw .system(operation: "rename", path: databasePath, code: errno)
    }
    try DataDirectory.syncDirectory(member)
  }

  private static func applied(_ path: String) throws(RecoveryError) -> UInt64 {
    try DataDirectory.durableWords(of: path)[StoreWord.appliedIndex]
  }
}
