// Opens the WAL at startup. The database is at its last durable checkpoint, and the WAL holds all later entries.
import NeedletailBackend
import NeedletailMVCC
import NeedletailRaft
import NeedletailWAL

package typealias LogDeviceMaker = @Sendable () throws(WALError) -> any LogDevice

/// Opens the WAL of one data directory.
package struct LogOpener: Sendable {
  package var directory: String
  package var options: WALOptions
  /// Substitutes the WAL's device, for tests.
  package var makeDevice: LogDeviceMaker?

  /// The state of the database.
  package struct Tree {
    package var applied: LogMark
    /// See `MemberTable.logBegin`.
    package var logBegin: UInt64
    /// The number of applied entries that are kept for followers.
    package var catchUp: UInt64
    /// The database is lost. `applied` is then the start of the log, and no entry is handed out.
    var isLost = false

    package init(applied: LogMark, logBegin: UInt64 = 0, catchUp: UInt64 = 0) {
      self.applied = applied
      self.logBegin = logBegin
      self.catchUp = catchUp
    }
  }

  package struct Opened {
    package var log: WAL
    package var entries: EntryLog
    /// The last entry that was passed to `take` or is in the database.
    package var handed: UInt64
    package var report: RecoveryReport
    package var termFile: TermFile
    /// Set only if the database is lost: the last entry that the log knows to be committed.
    var rescuedCommit: UInt64?

    /// Creates the term file if it is missing. Without it, a log that has lost its newest segment looks complete. On a
    /// full disk, the creation is left to the next start.
    package mutating func createTermFile() throws(RecoveryError) {
      guard !termFile.exists else { return }
      do { try termFile.write(to: log.device) } catch .noSpace {} catch { throw .log(error) }
    }
  }

  package init(directory: String, options: WALOptions, makeDevice: LogDeviceMaker? = nil) {
    self.directory = directory
    self.options = options
    self.makeDevice = makeDevice
  }

  /// Opens the WAL and passes the committed entries that the database lacks to `take`, in order and without gaps.
  /// `take` owns them. For a sole voter, all entries count as committed, and `isAlone` is called again after each
  /// membership change. Throws if the WAL cannot continue the database, because acknowledged writes would be missing.
  package func open(
    _ tree: Tree, isAlone: () throws(RecoveryError) -> Bool,
    take: (UnsafeMutablePointer<Proposal>) throws(RecoveryError) -> Void
  ) throws(RecoveryError) -> Opened {
    var options = options
    options.appliedIndex = tree.applied.index - min(tree.applied.index, tree.catchUp)
    var replay = LogReplay(tree)
    var rejection: RecoveryError?
    let log: WAL
    let termFile: TermFile
    do throws(WALError) {
      let device = try device()
      termFile = try TermFile(device)
      options.generationMin = termFile.generation
      if termFile.promised != nil { options.mustExist = false }
      log = try WAL.open(device: device, options: options) { record in
        do throws(RecoveryError) { try replay.read(record, take) } catch {
          rejection = error
          throw error
        }
      }
    } catch {
      if error == .missing { throw .logLost(path: directory) }
      throw rejection ?? .log(error)
    }
    do throws(RecoveryError) {
      // The marker goes with the first group, which the WAL's owning thread submits. No later record is durable before
      // it.
      if try replay.mustBegin(log.recovery, wasDiscarded: termFile.promised != nil) {
        do throws(WALError) { try log.append(snapshot: tree.applied) } catch { throw .log(error) }
      }
      while replay.hasMore, try isAlone() || mutant(.uncommittedTailApplied) { try replay.handToNextChange(take) }
      replay.end(log.recovery)
      try raiseTerm(to: termFile.term, log, replay.entries)
    } catch {
      log.close()
      throw error
    }
    return Opened(
      log: log, entries: replay.entries, handed: replay.handed, report: log.recovery, termFile: termFile,
      rescuedCommit: tree.isLost ? min(replay.committed, replay.entries.lastIndex) : nil)
  }

  /// The lowest applied index of a database that this log can continue.
  package func firstContinuedIndex() throws(RecoveryError) -> UInt64 {
    do throws(WALError) {
      let report = try WAL.inspect(device: try readOnlyDevice(), options: options) { _ in }
      return max(report.floor.index, report.snapshot?.index ?? 0)
    } catch .missing {
      // `open` decides whether a missing WAL is an error.
      return 0
    } catch {
      throw .log(error)
    }
  }

  /// False if the term file cannot be read.
  var hasHadPeers: Bool { (try? TermFile(try readOnlyDevice()))?.hasHadPeers == true }

  private func readOnlyDevice() throws(WALError) -> any LogDevice {
    makeDevice == nil ? ReadOnlyLogDevice(directory) : try device()
  }

  /// Raises the WAL's term to that of the term file, which is written first. No vote was sent in a term that the WAL
  /// lacks.
  private func raiseTerm(to term: UInt64, _ log: WAL, _ entries: EntryLog) throws(RecoveryError) {
    guard term > entries.hardState.term else { return }
    (entries.hardState.term, entries.hardState.vote) = (term, Node.none)
    do { try log.append(NeedletailWAL.HardState(term: term, commit: entries.hardState.commit)) } catch {
      throw .log(error)
    }
  }

  func device() throws(WALError) -> any LogDevice {
    if let makeDevice { return try makeDevice() }
    return try FileLogDevice(directory: directory, options: options)
  }
}
