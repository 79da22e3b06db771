// From what a member's last run left behind to its store and log. The server and the simulator both start with it.
//
// A first start checkpoints the member table, creates the term file, and only then marks the directory complete. An incomplete
// directory repeats the bootstrap; a complete one ignores the bootstrap flags.
import NeedletailBackend
import NeedletailMVCC
import NeedletailMessages
import NeedletailRaft
import NeedletailWAL

/// What a start needs of the data directory besides the database and the log.
package protocol MemberDirectory: AnyObject {
  var path: String { get }
  var databasePath: String { get }
  var logPath: String { get }
  var identityFile: IdentityFile { get }
  /// See `PeerHello.origin`. Nil if none is stored.
  var origin: UInt64? { get }
  func store(origin: UInt64)
  func markComplete() throws(RecoveryError)
}

package struct Recovered {
  package let store: Store
  package let applier: Applier
  package let opened: LogOpener.Opened
  /// Where the tree stood, and how many entries came on top.
  package let start: LogMark
  package let replayed: UInt64
  /// Entries that wait for space in the database.
  package let rest: ProposalList
  let summary: StoreSummary
  let ownRecord: MemberRecord
  let origin: UInt64

  var applied: UInt64 { rest.first.map { $0.pointee.index - 1 } ?? opened.handed }

  /// The initial members of a cluster start at index 1, with data only if they were restored from a snapshot.
  var hasState: Bool { opened.handed > 1 || summary.revision > Store.firstRevision }

  /// Nil for the only voter: it has applied its whole log.
  var authRecovery: AuthRecovery? {
    guard !summary.members.config.isAlone(store.identity.memberID), !mutant(.servesUnknownAuth) else { return nil }
    return AuthRecovery(
      opened.entries, handed: opened.handed, discarded: opened.termFile.promised.map(EntryID.init), hasState: hasState)
  }
}

package struct Recovery {
  private let directory: any MemberDirectory
  private let store: Store
  private let bootstrap: Bootstrap
  private let log: (LogRecord) -> Void
  /// The quorum is lost for good: this member continues alone, with the data that it has.
  package var forcesNewCluster = false
  package var logOptions = WALOptions()
  package var makeLogDevice: LogDeviceMaker?
  package var catchUpEntries: UInt64 = 0
  /// Applies replayed entries. The simulator checks their results.
  package var commit: Replayer.Commit = { (applier, list) throws(MVCCError) in try applier.commit(list) }

  package init(
    _ directory: any MemberDirectory, _ store: Store, _ plan: ClusterPlan, log: @escaping (LogRecord) -> Void
  ) {
    (self.directory, self.store, self.log) = (directory, store, log)
    bootstrap = Bootstrap(file: directory.identityFile, plan: plan, path: directory.path)
  }

  private var id: NodeID { store.identity.memberID }
  private var diskID: UInt64 { bootstrap.file.diskID }

  /// Opens the log and replays what the tree lacks. Afterwards reads see every write that this member has acknowledged.
  package func run() throws(RecoveryError) -> Recovered {
    let (members, isTableNew) = try members()
    let applier = Applier(store, forcesNewCluster ? try leftAlone(members) : members)
    let start = try reading { () throws(MVCCError) in LogMark(try applier.applied()) }
    let origin = try origin(applier, at: start)
    var replayer = Replayer(applier, store.database, commit: commit)
    var opened: LogOpener.Opened
    do throws(RecoveryError) { opened = try openLog(applier, &replayer) } catch {
      // The log of an initial member does not fit the empty table of a joining one.
      if case .logGap = error, isTableNew, members.records.isEmpty { throw .bootstrapInterrupted(path: directory.path) }
      throw error
    }
    do throws(RecoveryError) {
      let rest = try replayer.finish()
      try complete(applier, &opened, rest, isTableNew: isTableNew)
      report(opened, rest)
      return Recovered(
        store: store, applier: applier, opened: opened, start: start, replayed: replayer.count, rest: rest,
        summary: try reading(applier.summary), ownRecord: ownRecord, origin: origin)
    } catch {
      opened.log.close()
      throw error
    }
  }

  private func complete(
    _ applier: Applier, _ opened: inout LogOpener.Opened, _ rest: ProposalList, isTableNew: Bool
  ) throws(RecoveryError) {
    if forcesNewCluster {
      // A membership change that the log had and the tree had not may have brought a member back. No later start may repeat it.
      guard rest.isEmpty else { throw .database(.noSpace(bytes: UInt64(rest.byteCount))) }
      applier.replace(try leftAlone(applier.members))
      do throws(DatabaseError) { try store.database.checkpoint() } catch { throw .database(error) }
    } else if bootstrap.lacksPeers(applier.members, isNew: isTableNew, opened.termFile) {
      throw .membersUnknown
    }
    // After the replay, which on a full disk needs the pages that a checkpoint would pin.
    let isTableDurable = isTableNew && !mutant(.joinNotDurable) ? try checkpointTable() : true
    if isTableDurable { try opened.createTermFile() }
    try directory.markComplete()
  }

  private var ownRecord: MemberRecord {
    var member = Member()
    (member.id, member.name, member.clientURLs) = (id, bootstrap.plan.name, bootstrap.plan.clientURLs)
    return MemberRecord(member, diskID: diskID)
  }

  /// Only an initial member that has applied nothing yet can compute it.
  private func origin(_ applier: Applier, at start: LogMark) throws(RecoveryError) -> UInt64 {
    if let stored = directory.origin { return stored }
    guard start.index == 1, applier.members.logBegin == 1, applier.members.records.count > 1 else { return 0 }
    let origin = try reading(applier.originHash)
    directory.store(origin: origin)
    return origin
  }

  private func report(_ opened: LogOpener.Opened, _ rest: ProposalList) {
    if let torn = opened.report.torn {
      let message = "truncated a torn tail of the write-ahead log and saved a copy; it held no acknowledged write"
      log(LogRecord(.warning, message, ["copy": torn.copy, "bytes": "\(torn.length)", "why": torn.reason]))
    }
    guard !rest.isEmpty else { return }
    let message =
      "no space left for the database: log replay is paused and writes are rejected until disk space is freed"
    log(LogRecord(.error, message, ["entries": "\(rest.count)"]))
  }

  private func reading<Found>(_ body: () throws(MVCCError) -> Found) throws(RecoveryError) -> Found {
    do { return try body() } catch { throw .store(error) }
  }

  // MARK: The log

  /// A corrupt log is discarded if other members vote: they have its entries.
  private func openLog(_ applier: Applier, _ replayer: inout Replayer) throws(RecoveryError) -> LogOpener.Opened {
    var options = logOptions
    (options.storeID, options.mustExist) = (bootstrap.file.logID, bootstrap.file.parts.contains(.log))
    let opener = LogOpener(directory: directory.logPath, options: options, makeDevice: makeLogDevice)
    func isAlone() throws(RecoveryError) -> Bool {
      try replayer.settle()
      return forcesNewCluster || applier.members.config.isAlone(id)
    }
    func open() throws(RecoveryError) -> LogOpener.Opened {
      let tree = LogOpener.Tree(
        applied: LogMark(try reading(applier.applied)), logBegin: applier.members.logBegin,
        catchUp: applier.members.config.everybody.count > 1 ? catchUpEntries : 0)
      return try opener.open(tree, isAlone: isAlone) { (entry) throws(RecoveryError) in try replayer.take(entry) }
    }
    do throws(RecoveryError) { return try open() } catch {
      guard error.isOfLog, try !isAlone() || (forcesNewCluster && error.isOfLogsEnd), !replayer.isStuck else {
        throw error
      }
      do throws(DatabaseError) { try applier.checkpoint() } catch { throw .database(error) }
      guard try opener.giveUp(for: error) else { throw error }
      let outlook =
        forcesNewCluster
        ? "writes that were not yet applied to the database are lost"
        : "this member cannot become leader until a leader has sent it the missing entries. If the other members "
          + "cannot elect a leader without it, start one of them with --force-new-cluster"
      log(LogRecord(.error, "the write-ahead log is corrupt and was moved aside: \(outlook)", ["why": "\(error)"]))
    }
    return try open()
  }

  // MARK: The member table

  /// A missing table is created, and `isNew` is true: it must be durable before the member takes part in a cluster.
  private func members() throws(RecoveryError) -> (table: MemberTable, isNew: Bool) {
    let found = try readTable()
    if found.diskID == diskID { return (found, false) }
    // Release 0.1.0 had no table, and a restored one names no directory.
    guard found.diskID == 0 else {
      throw .badIdentity(
        path: directory.databasePath,
        why: "the file belongs to another data directory: restore the original file, or restore a snapshot")
    }
    var table = found == MemberTable() ? try bootstrap.initialTable() : found
    table.diskID = diskID
    do throws(DatabaseError) { try save(table, replacing: found) } catch {
      guard tolerates(error) else { throw .database(error) }
    }
    return (table, true)
  }

  /// False if the disk is full and the next start can derive the table from the identity again.
  private func checkpointTable() throws(RecoveryError) -> Bool {
    do throws(DatabaseError) { try store.database.checkpoint() } catch {
      guard tolerates(error) else { throw .database(error) }
      return false
    }
    return try readTable().diskID == diskID
  }

  /// A single member's existing data must stay readable on a full disk.
  private func tolerates(_ error: DatabaseError) -> Bool {
    guard case .noSpace = error else { return false }
    return bootstrap.file.beganAsSingleMember
  }

  private func leftAlone(_ table: MemberTable) throws(RecoveryError) -> MemberTable {
    let alone = try bootstrap.leftAlone(table)
    do { if alone != table { try save(alone, replacing: table) } } catch { throw .database(error) }
    return alone
  }

  private func readTable() throws(RecoveryError) -> MemberTable {
    let reader: ReaderHandle
    do { reader = try store.database.makeReader() } catch { throw .database(error) }
    defer { reader.free() }
    let view = reader.pin()
    defer { reader.unpin() }
    do { return try MemberTable(store.database, view) } catch { throw .store(error) }
  }

  private func save(_ table: MemberTable, replacing old: MemberTable) throws(DatabaseError) {
    let result: Result<Void, any Error> = Result {
      try store.database.write { batch in try table.save(batch, replacing: old) }
    }
    if case .failure(let error as DatabaseError) = result { throw error }
  }
}
