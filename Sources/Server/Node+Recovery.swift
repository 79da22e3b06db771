// Opens the files of a data directory, and runs the `Recovery` that the simulator runs too.
import Glibc
import Logging
import NeedletailBackend
import NeedletailMVCC
import NeedletailMember

extension Node {
  static func recover(
    _ directory: DataDirectory, _ options: NodeOptions, _ logger: Logger
  ) throws(RecoveryError) -> Recovered {
    try SnapshotInstall(directory).finish()
    try directory.upgradeRestored()
    let database = try openDatabase(directory, options)
    let recovered: Recovered
    do throws(RecoveryError) {
      var recovery = Recovery(directory, try openStore(database, directory, options), options.cluster) {
        logger.log($0)
      }
      (recovery.forcesNewCluster, recovery.catchUpEntries) = (
        options.forcesNewCluster, options.consensus.catchUpEntries
      )
      (recovery.logOptions, recovery.makeLogDevice) = (options.log, options.makeLogDevice)
      recovered = try recovery.run()
    } catch {
      // The file's lock must not outlive the failure.
      database.close()
      throw error
    }
    logger.info(
      "recovered",
      metadata: [
        "applied": "\(recovered.start.index)", "replayed": "\(recovered.replayed)",
        "last": "\(recovered.opened.entries.lastIndex)", "log": "\(recovered.opened.log.summary)",
      ])
    return recovered
  }

  private static func openDatabase(_ directory: DataDirectory, _ options: NodeOptions) throws(RecoveryError) -> Database
  {
    let path = directory.databasePath
    var databaseOptions = options.database
    // What is applied is in the log; after an error of the log nothing more may be written.
    databaseOptions.savesAtClose = false
    databaseOptions.mustExist = directory.identityFile.parts.contains(.tree)
    do throws(DatabaseError) {
      guard let makePageStore = options.makePageStore else { return try Database.open(path, databaseOptions) }
      return try Database(store: try makePageStore(), path: path, options: databaseOptions)
    } catch {
      switch error {
      case .io(_, ENOENT, _), .notADatabase: throw databaseOptions.mustExist ? .treeLost(path: path) : .database(error)
      default: throw .database(error)
      }
    }
  }

  private static func openStore(
    _ database: Database, _ directory: DataDirectory, _ options: NodeOptions
  ) throws(RecoveryError) -> Store {
    do {
      return try Store.open(
        database, identity: directory.identity, answerLimit: options.answerLimit,
        inlineLimit: options.inlineAnswerLimit, reads: options.reads)
    } catch {
      throw .store(error)
    }
  }
}
