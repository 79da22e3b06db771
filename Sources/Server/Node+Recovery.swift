// From what a member's last run left behind to its store, log and replica.
import Glibc
import Logging
import NeedletailBackend
import NeedletailMVCC
import NeedletailMember
import NeedletailRaft
import NeedletailWAL

extension Node {
  static func openDatabase(
    _ directory: DataDirectory, _ options: NodeOptions
  ) throws(RecoveryError) -> Database {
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

  struct Recovered {
    var store: Store
    var applier: Applier
    var opened: LogOpener.Opened
    /// Where the tree stood, and how many entries came on top.
    var start: LogMark
    var replayed: UInt64
    /// Entries that wait for room.
    var rest: ProposalList

    /// Nil for the only voter: it has applied its whole log.
    var authRecovery: AuthRecovery? {
      guard !applier.members.config.isAlone(store.identity.memberID) else { return nil }
      // The initial members of a cluster start at index 1, with data only if they were restored from a snapshot.
      let hasState = opened.handed > 1 || store.database.durableWords[StoreWord.revision] > Store.firstRevision
      return AuthRecovery(
        opened.entries, handed: opened.handed, discarded: opened.termFile.promised.map(EntryID.init), hasState: hasState
      )
    }
  }

  /// Opens store and log, and replays what the tree lacks.
  static func recover(
    _ directory: DataDirectory, _ database: Database, _ options: NodeOptions, _ logger: Logger
  ) throws(RecoveryError) -> Recovered {
    let store: Store
    do {
      store = try Store.open(
        database, identity: directory.identity, answerLimit: options.answerLimit,
        inlineLimit: options.inlineAnswerLimit, reads: options.reads)
    } catch {
      throw .store(error)
    }
    let founding = Founding(directory, options.cluster)
    let (members, isTableNew) = try founding.members(database)
    let applier = Applier(store, options.forcesNewCluster ? try founding.leftAlone(members, database) : members)
    let start = try applied(applier)
    var replayer = Replayer(applier, database)
    var opened: LogOpener.Opened
    do throws(RecoveryError) { opened = try openLog(directory, applier, &replayer, options, logger) } catch {
      // The log of an initial member does not fit the empty table of a joining one.
      if case .logGap = error, isTableNew, members.records.isEmpty { throw .bootstrapInterrupted(path: directory.path) }
      throw error
    }
    do throws(RecoveryError) {
      let rest = try replayer.finish()
      if options.forcesNewCluster {
        try forgetOthers(applier, rest, founding, database)
      } else if lacksPeers(applier.members, isNew: isTableNew, opened.termFile, directory.identity) {
        throw .membersUnknown
      }
      // After the replay, which on a full disk needs the pages that a checkpoint would pin.
      let isTableDurable = isTableNew ? try founding.checkpoint(database) : true
      if isTableDurable { try opened.createTermFile() }
      try directory.markComplete()
      return Recovered(
        store: store, applier: applier, opened: opened, start: start, replayed: replayer.count, rest: rest)
    } catch {
      opened.log.close()
      throw error
    }
  }

  /// Whether the term file is evidence of other members that the table does not show.
  private static func lacksPeers(
    _ table: MemberTable, isNew: Bool, _ termFile: TermFile, _ identity: StoreIdentity
  ) -> Bool {
    guard table.config.isAlone(identity.memberID) else { return false }
    return termFile.promised != nil || (isNew && termFile.hasHadPeers && table.records.count + table.removed.count == 1)
  }

  /// A log that is damaged is given up where other members vote: they have its entries.
  private static func openLog(
    _ directory: DataDirectory, _ applier: Applier, _ replayer: inout Replayer, _ options: NodeOptions, _ logger: Logger
  ) throws(RecoveryError) -> LogOpener.Opened {
    var logOptions = options.log
    logOptions.storeID = directory.identityFile.logID
    logOptions.mustExist = directory.identityFile.parts.contains(.log)
    let opener = LogOpener(directory: directory.logPath, options: logOptions, makeDevice: options.makeLogDevice)
    func isAlone() throws(RecoveryError) -> Bool {
      try replayer.settle()
      return options.forcesNewCluster || applier.members.config.isAlone(directory.identity.memberID)
    }
    func open() throws(RecoveryError) -> LogOpener.Opened {
      let tree = LogOpener.Tree(
        applied: try applied(applier), logBegin: applier.members.logBegin,
        catchUp: applier.members.config.everybody.count > 1 ? options.consensus.catchUpEntries : 0)
      return try opener.open(tree, isAlone: isAlone) { (entry) throws(RecoveryError) in try replayer.take(entry) }
    }
    do throws(RecoveryError) { return try open() } catch {
      guard error.isOfLog, try !isAlone() || (options.forcesNewCluster && error.isOfLogsEnd), !replayer.isStuck else {
        throw error
      }
      do throws(DatabaseError) { try applier.checkpoint() } catch { throw .database(error) }
      guard try opener.giveUp(for: error) else { throw error }
      let outlook =
        options.forcesNewCluster
        ? "writes that were not yet applied to the database are lost"
        : "this member cannot become leader until a leader has sent it the missing entries. If the other members "
          + "cannot elect a leader without it, start one of them with --force-new-cluster"
      logger.error(
        "the write-ahead log is corrupt and was moved aside: \(outlook)",
        metadata: ["why": "\(error)"])
    }
    return try open()
  }

  /// A change of the membership that the log had and the tree had not may have brought somebody back. No later start may make it again.
  private static func forgetOthers(
    _ applier: Applier, _ rest: ProposalList, _ founding: Founding, _ database: Database
  ) throws(RecoveryError) {
    guard rest.isEmpty else { throw .database(.noSpace(bytes: UInt64(rest.byteCount))) }
    applier.replace(try founding.leftAlone(applier.members, database))
    do throws(DatabaseError) { try database.checkpoint() } catch { throw .database(error) }
  }

  static func replica(
    _ opened: LogOpener.Opened, _ members: MemberTable, _ identity: StoreIdentity, _ options: ConsensusOptions,
    _ logger: Logger
  ) throws(RecoveryError) -> RaftNode {
    opened.entries.members = members.config
    var raft = RaftOptions(id: identity.memberID, storage: opened.entries)
    raft.electionTicks = max(2, Int(clamping: options.election_ms / max(1, options.heartbeat_ms)))
    raft.electionSeed = UInt64.random(in: 0...UInt64.max)
    raft.checkQuorum = true
    raft.preVote = options.preVote
    raft.stepDownOnRemoval = true
    raft.sparesReadRounds = true
    raft.readMode = options.readsByLease ? .leaseBased : .safe
    // A tick that is due may be taken late, here and by followers; and clocks may differ by a tenth.
    raft.leaseDriftTicks = 2 + (raft.electionTicks + 9) / 10
    raft.applyingSizeMax = 64 << 20
    raft.uncommittedSizeMax = 256 << 20
    raft.inflightBytesMax = 16 << 20
    raft.listener = { level, text in
      if level == .info || level == .debug { logger.debug("\(text)") } else { logger.warning("\(text)") }
    }
    do throws(RaftError) { return try RaftNode(raft, opened) } catch {
      opened.log.close()
      throw .badEntry(index: opened.handed, why: "\(error)")
    }
  }

  /// The last entry that the tree holds.
  private static func applied(_ applier: Applier) throws(RecoveryError) -> LogMark {
    do { return LogMark(try applier.applied()) } catch { throw .store(error) }
  }
}
