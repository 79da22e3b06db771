// Opens the files of a data directory, and runs the `Recovery` that the simulator runs too.
import Glibc
import Logging
import NeedletailServices
import NeedletailBackend
import NeedletailMVCC
import NeedletailMember

extension Node {
  static func openDirectory(_ options: NodeOptions) throws(RecoveryError) -> DataDirectory {
    guard let replica = options.replica else {
      return try DataDirectory(options.dataDirectory, log: options.walDirectory, identity: options.cluster.identity)
    }
    let identity = StoreIdentity(clusterID: replica.clusterID, memberID: .random(in: 1 ... .max))
    return try DataDirectory(options.dataDirectory, identity: identity, isReplica: true)
  }

  /// A missing database is created again, and gets a new base copy.
  static func openReplica(_ directory: DataDirectory, _ options: NodeOptions) throws(RecoveryError) -> OpenedReplica {
    SnapshotInstall(directory).removeUnfinishedFiles()
    var options = options
    let access = options.replica?.localAccess
    // Readers of an earlier start may still have the file open, and would exclude a writer that does not share it.
    options.database.shared = access != nil || FileLock.isShared(directory.databasePath)
    let files = ReplicaFiles(directory, user: options.replica?.options.login?.name)
    if access != nil { options.database.keepsSharedStatus = try files.isAccepted() }
    var database: Database?
    do throws(RecoveryError) {
      let opened = try openDatabase(directory, options)
      database = opened
      if let access { try access.apply(to: directory) } else { try LocalAccess.revoke(from: directory) }
      let store = try openStore(opened, directory, options)
      do { return try OpenedReplica(store) } catch { throw .store(error) }
    } catch {
      database?.close()
      guard error.isDatabaseFailure else { throw error }
      throw .badIdentity(path: directory.databasePath, why: "\(error.problem): \(OpenedReplica.remedy)")
    }
  }

  static func recover(
    _ directory: DataDirectory, _ options: NodeOptions, _ logger: Logger
  ) throws(RecoveryError) -> Recovered {
    let install = SnapshotInstall(directory)
    install.removeUnfinishedFiles()
    try directory.migrate()
    do throws(RecoveryError) { return try open(directory, options, logger) } catch {
      let log = LogOpener(directory, options.log, makeDevice: options.makeLogDevice)
      guard !options.forcesNewCluster, Rescue.isPossible(after: error, directory, options.cluster, log: log) else {
        throw error
      }
      var fields: Logger.Metadata = ["why": "\(error.problem)"]
      if access(directory.databasePath, F_OK) == 0 { fields["kept-as"] = "\(install.damagedPath)" }
      logger.error("the database is unusable: fetching a copy from another member", metadata: fields)
    }
    try install.beginRescue(options.database)
    return try open(directory, options, logger)
  }

  private static func open(
    _ directory: DataDirectory, _ options: NodeOptions, _ logger: Logger
  ) throws(RecoveryError) -> Recovered {
    let allowance = QuotaAllowance(directory, options.quota)
    allowance.beforeOpen()
    let database = try openDatabase(directory, options)
    allowance.afterOpen(database)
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
        "applied": .number(recovered.start.index), "replayed": .number(recovered.replayed),
        "last": .number(recovered.opened.entries.lastIndex), "log": "\(recovered.opened.log.summary)",
      ])
    return recovered
  }

  private static func openDatabase(_ directory: DataDirectory, _ options: NodeOptions) throws(RecoveryError) -> Database
  {
    let path = directory.databasePath
    var databaseOptions = options.database
    databaseOptions.reservesAhead = true
    databaseOptions.batchBytes = databaseOptions.batchBytes ?? 32 << 20
    // Applied entries are already in the log, and nothing may be written after a log error.
    databaseOptions.savesAtClose = false
    databaseOptions.mustExist = directory.identityFile.parts.contains(.tree)
    do throws(DatabaseError) {
      guard let makePageStore = options.makePageStore else { return try Database.open(path, databaseOptions) }
      return try Database(store: try makePageStore(), path: path, options: databaseOptions)
    } catch {
      switch error {
      // The missing file is then not the database, but one that its conversion needs.
      case .io(_, ENOENT, _) where OldDatabase.version(ofFileAt: path) != nil: throw .database(error)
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
        database, identity: directory.identity, responseLimit: options.responseLimit,
        inlineLimit: options.inlineResponseLimit, reads: options.reads, isReplica: options.replica != nil)
    } catch {
      throw .store(error)
    }
  }
}
