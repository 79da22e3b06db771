// Startup recovery: opens a member's store and log from the files of its last run. The server and the simulator both
// use it.
//
// A first start checkpoints the member table, creates the term file, and only then marks the directory complete. An incomplete
// directory repeats the bootstrap; a complete one ignores the bootstrap flags.
import NeedletailBackend
import NeedletailMVCC
import NeedletailMessages
import NeedletailRaft
import NeedletailWAL

/// The parts of the data directory that startup needs, besides the database and the log.
package protocol MemberDirectory: AnyObject {
  var path: String { get }
  var databasePath: String { get }
  var logPath: String { get }
  var identityFile: IdentityFile { get }
  /// See `PeerHello.origin`. Nil if none is stored.
  var origin: UInt64? { get }
  func store(origin: UInt64)
  /// Nil if none is stored.
  var history: HistoryRecord? { get }
  func store(history: HistoryRecord) throws(RecoveryError)
  func markComplete() throws(RecoveryError)
}

package struct Recovered: OpenedStore {
  package let store: Store
  package let applier: Applier
  package let opened: LogOpener.Opened
  /// The database's applied entry before the replay, and the number of replayed entries.
  package let start: LogMark
  package let replayed: UInt64
  /// Entries that wait for space in the database.
  package let rest: ProposalList
  let summary: StoreSummary
  let ownRecord: MemberRecord
  let origin: UInt64
  let history: HistoryRecord
  /// With an empty data directory, the flags of this start would create a cluster of one.
  let flagsBootstrapAlone: Bool

  package var applied: UInt64 { rest.first.map { $0.pointee.index - 1 } ?? opened.handed }
  package var revision: UInt64 { summary.revision }
  package var log: WAL? { opened.log }
  package var hasHistoryID: Bool { history.id != 0 }
  package var isDiverged: Bool { history.isDiverged }

  /// The initial members of a cluster start at index 1, with data only if they were restored from a snapshot.
  var hasState: Bool { opened.rescuedCommit ?? opened.handed > 1 || summary.revision > Store.firstRevision }

  /// See `FirstContact`. The table of a joining or rescuing member has no records.
  var isEmptyMember: Bool {
    summary.members.records.count > 1 && !hasState && !history.isRestored && opened.entries.lastIndex <= 1
      && opened.termFile.promised == nil
  }

  /// What this member must apply before it trusts its auth state. Nil if there is nothing, as for the only voter, which
  /// has applied its whole log.
  var authRecovery: AuthRecovery? {
    guard !summary.members.config.isAlone(store.identity.memberID), !mutant(.servesUnknownAuth) else { return nil }
    // A rescued member also waits until its data is as new as a replay would have made it.
    let committed = opened.rescuedCommit.map { EntryID(term: (try? opened.entries.term(at: $0)) ?? 0, index: $0) }
    let lost = [opened.termFile.promised.map(EntryID.init), committed].compactMap { $0 }.max()
    return AuthRecovery(opened.entries, handed: opened.handed, discarded: lost, hasState: hasState)
  }
}

package struct Recovery {
  private let directory: any MemberDirectory
  private let store: Store
  private let bootstrap: Bootstrap
  private let log: (LogRecord) -> Void
  /// Set by --force-new-cluster: the quorum is permanently lost, and this member continues alone with its data.
  package var forcesNewCluster = false
  package var logOptions = WALOptions()
  package var makeLogDevice: LogDeviceMaker?
  package var catchUpEntries: UInt64 = 0
  /// The ID to use if this start begins a new history. The simulator derives it from its seed.
  package var newHistoryID = UInt64.random(in: 1 ... .max)
  /// Applies replayed entries. The simulator checks their results.
  package var commit: Replayer.Commit = { (applier, list) throws(MVCCError) in try applier.commit(list) }

  package init(
    _ directory: any MemberDirectory, _ store: Store, _ plan: ClusterPlan, log: @escaping (LogRecord) -> Void
  ) {
    (self.directory, self.store, self.log) = (directory, store, log)
    bootstrap = Bootstrap(
      file: directory.identityFile, plan: plan, path: directory.path,
      hasJoined: directory.history?.members.isEmpty == false)
  }

  private var id: NodeID { store.identity.memberID }
  private var diskID: UInt64 { bootstrap.file.diskID }

  /// Opens the WAL and replays the entries that the database lacks. Afterwards reads see every write that this member
  /// has acknowledged.
  package func run() throws(RecoveryError) -> Recovered {
    guard forcesNewCluster || directory.history?.isSuperseded != true else { throw .superseded(path: directory.path) }
    if let invitation = bootstrap.plan.joined { try directory.store(history: invitation.history) }
    let (members, isTableNew) = try members()
    let applier = Applier(store, forcesNewCluster ? try withoutOtherMembers(members) : members)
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
      let isTrusting = members.awaitsRescue && mutant(.rescueTrustsAnyPeer)
      return Recovered(
        store: store, applier: applier, opened: opened, start: start, replayed: replayer.count, rest: rest,
        summary: try reading(applier.summary), ownRecord: ownRecord, origin: isTrusting ? 0 : origin,
        history: isTrusting ? HistoryRecord() : try history(applier.members),
        flagsBootstrapAlone: bootstrap.plan.everybody.count == 1 && !bootstrap.plan.joins)
    } catch {
      opened.log.close()
      throw error
    }
  }

  private func complete(
    _ applier: Applier, _ opened: inout LogOpener.Opened, _ rest: ProposalList, isTableNew: Bool
  ) throws(RecoveryError) {
    if forcesNewCluster {
      // A replayed membership change may have added a member again. Checkpoint, so that no later start replays it.
      guard rest.isEmpty else { throw .database(.noSpace(bytes: UInt64(rest.byteCount))) }
      applier.replace(try withoutOtherMembers(applier.members))
      do throws(DatabaseError) { try store.database.checkpoint() } catch { throw .database(error) }
    } else if bootstrap.lacksPeers(applier.members, isNew: isTableNew, opened.termFile) {
      throw .membersUnknown
    }
    // Checkpoint a new table only after the replay. On a full disk, the replay needs the pages that a checkpoint would
    // pin.
    let isTableDurable = isTableNew && !mutant(.joinNotDurable) ? try checkpointTable() : true
    if isTableDurable { try opened.createTermFile() }
    try directory.markComplete()
  }

  private var ownRecord: MemberRecord {
    var member = Member()
    (member.id, member.name, member.clientURLs) = (id, bootstrap.plan.name, bootstrap.plan.clientURLs)
    return MemberRecord(member, diskID: diskID)
  }

  /// Only an initial member that has applied nothing yet can compute the origin hash.
  private func origin(_ applier: Applier, at start: LogMark) throws(RecoveryError) -> UInt64 {
    if let stored = directory.origin { return stored }
    guard start.index == 1, applier.members.logBegin == 1, applier.members.records.count > 1 else { return 0 }
    let origin = try reading(applier.originHash)
    directory.store(origin: origin)
    return origin
  }

  /// Loads the history record, and updates it if necessary. A single member chooses the ID without agreement. A crash
  /// after --force-new-cluster has saved the member table, but not the record, leaves an outdated record.
  private func history(_ table: MemberTable) throws(RecoveryError) -> HistoryRecord {
    let stored = directory.history ?? HistoryRecord()
    let isNew = forcesNewCluster || stored.isOutdated(by: table, of: id)
    var record = isNew ? HistoryRecord() : stored
    if isNew, mutant(.forceKeepsHistory) { record.id = stored.id }
    if forcesNewCluster { record.isForced = true }
    // Only a restore leaves a complete database without a log.
    if bootstrap.file.parts == .tree {
      record.isRestored = true
      // A record without members would rule out a rescue.
      if table.records.count > 1 { record.members = table.listed }
    }
    if table.awaitsRescue, record.members.isEmpty, bootstrap.plan.identity == store.identity {
      // The flags are the next best list of peers. Members that were added later dial this one.
      record.members = MemberTable(bootstrapping: bootstrap.plan, store.identity, diskID: diskID).listed
    }
    let unnamed = record
    if record.id == 0, table.config.everybody == [id] { record.id = newHistoryID }
    do throws(RecoveryError) { if record != stored { try directory.store(history: record) } } catch {
      // Continue without the new ID, because a single member's data must stay readable on a full disk.
      guard !forcesNewCluster else { throw error }
      return unnamed
    }
    return record
  }

  private func report(_ opened: LogOpener.Opened, _ rest: ProposalList) {
    if let torn = opened.report.torn {
      let message = "truncated a torn tail of the write-ahead log and saved a copy; it held no acknowledged write"
      log(LogRecord(.warning, message, ["copy": torn.copy, "bytes": torn.length, "why": torn.reason]))
    }
    guard !rest.isEmpty else { return }
    let message =
      "no space left for the database: log replay is paused and writes are rejected until disk space is freed"
    log(LogRecord(.error, message, ["entries": rest.count]))
  }

  private func reading<Found>(_ body: () throws(MVCCError) -> Found) throws(RecoveryError) -> Found {
    do { return try body() } catch { throw .store(error) }
  }

  // MARK: The log

  /// A corrupt WAL is discarded if there are other voters, because they have its entries.
  private func openLog(_ applier: Applier, _ replayer: inout Replayer) throws(RecoveryError) -> LogOpener.Opened {
    let opener = LogOpener(directory, logOptions, makeDevice: makeLogDevice)
    func isAlone() throws(RecoveryError) -> Bool {
      try replayer.settle()
      return forcesNewCluster || applier.members.config.isAlone(id)
    }
    func open() throws(RecoveryError) -> LogOpener.Opened {
      var tree = LogOpener.Tree(
        applied: LogMark(try reading(applier.applied)), logBegin: applier.members.logBegin,
        catchUp: applier.members.config.everybody.count > 1 ? catchUpEntries : 0)
      if applier.members.awaitsRescue { (tree.applied.index, tree.isLost) = (try opener.firstContinuedIndex(), true) }
      return try opener.open(tree, isAlone: isAlone) { (entry) throws(RecoveryError) in try replayer.take(entry) }
    }
    do throws(RecoveryError) { return try open() } catch {
      guard error.isLogFailure, try !isAlone() || (forcesNewCluster && error.isLogTailLost), !replayer.isStuck else {
        throw error
      }
      do throws(DatabaseError) { try applier.checkpoint() } catch { throw .database(error) }
      guard try opener.giveUp(for: error) else { throw error }
      let outlook =
        forcesNewCluster
        ? "writes that were not yet applied to the database are lost"
        : "this member cannot become leader until a leader has sent it the missing entries. If the other members "
          + "cannot elect a leader without it, start one of them with --force-new-cluster"
      log(LogRecord(.error, "the write-ahead log is corrupt and was moved aside: \(outlook)", ["why": error.problem]))
    }
    return try open()
  }

  // MARK: The member table

  /// A missing table is created, and `isNew` is true: it must be durable before the member takes part in a cluster.
  private func members() throws(RecoveryError) -> (table: MemberTable, isNew: Bool) {
    let found = try readTable()
    if found.diskID == diskID { return (found, false) }
    // A missing or restored table has no disk ID.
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

  /// Whether startup continues after `error`. Only a single member's full disk is tolerated, so that its data stays
  /// readable.
  private func tolerates(_ error: DatabaseError) -> Bool {
    guard case .noSpace = error else { return false }
    return bootstrap.file.beganAsSingleMember
  }

  private func withoutOtherMembers(_ table: MemberTable) throws(RecoveryError) -> MemberTable {
    let alone = try bootstrap.withoutOtherMembers(table)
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

extension LogOpener {
  package init(_ directory: any MemberDirectory, _ options: WALOptions, makeDevice: LogDeviceMaker?) {
    var options = options
    (options.storeID, options.mustExist) = (directory.identityFile.logID, directory.identityFile.parts.contains(.log))
    self.init(directory: directory.logPath, options: options, makeDevice: makeDevice)
  }
}
