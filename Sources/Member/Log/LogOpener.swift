// Opening what a run left behind: the tree stands at its last durable checkpoint, the log holds everything since.
import NeedletailBackend
import NeedletailMVCC
import NeedletailRaft
import NeedletailWAL

package typealias LogDeviceMaker = @Sendable () throws(WALError) -> any LogDevice

/// How the log of one data directory is opened.
package struct LogOpener: Sendable {
  package var directory: String
  package var options: WALOptions
  /// Another disk beneath the log, in tests.
  package var makeDevice: LogDeviceMaker?

  /// What the tree holds.
  package struct Tree {
    package var applied: LogMark
    /// See `MemberTable.logBegin`.
    package var logBegin: UInt64
    /// Entries that are kept for followers although the tree has them.
    package var catchUp: UInt64

    package init(applied: LogMark, logBegin: UInt64 = 0, catchUp: UInt64 = 0) {
      self.applied = applied
      self.logBegin = logBegin
      self.catchUp = catchUp
    }
  }

  package struct Opened {
    package var log: WAL
    package var entries: EntryLog
    /// The last entry that was given to `take`, or is in the tree.
    package var handed: UInt64
    package var report: RecoveryReport
    package var termFile: TermFile

    /// Without a term file, a log that has lost its newest segment looks complete. On a full disk the next start creates it.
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

  /// Opens the log and gives `take` the entries beyond the tree's that are committed, in order and without a gap. `take` owns
  /// them. Of a member that decides alone these are all; `isAlone` is asked again after each change of the membership. A log
  /// that cannot be the continuation of the tree is refused: acknowledged writes would be missing.
  package func open(
    _ tree: Tree, isAlone: () throws(RecoveryError) -> Bool,
    take: (UnsafeMutablePointer<Proposal>) throws(RecoveryError) -> Void
  ) throws(RecoveryError) -> Opened {
    var options = options
    options.appliedIndex = tree.applied.index - min(tree.applied.index, tree.catchUp)
    var replay = LogReplay(tree)
    var refusal: RecoveryError?
    let log: WAL
    let termFile: TermFile
    do throws(WALError) {
      let device = try device()
      termFile = try TermFile(device)
      options.generationMin = termFile.generation
      if termFile.promised != nil { options.mustExist = false }
      log = try WAL.open(device: device, options: options) { record in
        do throws(RecoveryError) { try replay.read(record, take) } catch {
          refusal = error
          throw error
        }
      }
    } catch {
      if error == .missing { throw .logLost(path: directory) }
      throw refusal ?? .log(error)
    }
    do throws(RecoveryError) {
      // It is written with the first group, which the log's own thread begins: nothing behind it is durable before it.
      if try replay.mustBegin(log.recovery, wasGivenUp: termFile.promised != nil) {
        do throws(WALError) { try log.append(snapshot: tree.applied) } catch { throw .log(error) }
      }
      while replay.hasMore, try isAlone() || mutant(.uncommittedTailApplied) { try replay.handToNextChange(take) }
      replay.end(log.recovery)
      try raiseTerm(to: termFile.term, log, replay.entries)
    } catch {
      log.close()
      throw error
    }
    return Opened(log: log, entries: replay.entries, handed: replay.handed, report: log.recovery, termFile: termFile)
  }

  /// The least applied index of a tree that this log can continue. 0 if the log cannot be read: it is then discarded.
  package func firstContinuedIndex() -> UInt64 {
    guard let device = makeDevice == nil ? ReadOnlyLogDevice(directory) : try? device(),
      let report = try? WAL.inspect(device: device, options: options, visit: { _ in })
    else { return 0 }
    return max(report.floor.index, report.snapshot?.index ?? 0)
  }

  /// The term file is written first. No vote has left in a term that the log does not have.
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
