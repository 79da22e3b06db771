// Recovery from a corrupt WAL in a cluster, where other members have the same entries. The WAL is discarded, and a new
// one begins after the database's applied entry. The member keeps three guarantees of the old WAL:
//
// - Votes: it resumes in a term later than any that it knew, which the term file records.
// - Acknowledgements: that later term deposes the leader, and the next leader probes the log again.
// - Commits that depend on its entries: it votes for no shorter log (`RaftOptions.promised`).
import NeedletailRaft
import NeedletailWAL

extension RecoveryError {
  /// Whether the WAL is missing or corrupt.
  package var isLogFailure: Bool {
    switch self {
    case .log(.corrupt), .log(.missingSegment): true
    default: isLogTailLost
    }
  }

  /// Whether the WAL has lost its tail, and the rest is readable.
  package var isLogTailLost: Bool {
    switch self {
    case .logLost, .logEndsEarly, .log(.endMissing): true
    default: false
    }
  }
}

extension LogOpener {
  /// Discards a WAL that failed to open with `error`. The database must be durable. Returns false and changes nothing
  /// if the member's term is unknown.
  package func giveUp(for error: RecoveryError) throws(RecoveryError) -> Bool {
    guard try recordLostLog(despite: error) else { return false }
    do throws(WALError) {
      let device = try device()
      defer { device.shutdown() }
      try WAL.setAside(on: device)
    } catch {
      throw .log(error)
    }
    return true
  }

  /// Call before an operator's repair truncates the log, which may remove the newest segment.
  func prepareRepair(of error: RecoveryError) throws(RecoveryError) {
    do throws(WALError) {
      let device = try device()
      defer { device.shutdown() }
      var file = try TermFile(device)
      if file.exists, !file.hasHadPeers {
        file.generation = 0
        return try file.write(to: device)
      }
    } catch {
      throw .log(error)
    }
    // In a cluster, the truncated entries were acknowledged to other members.
    _ = try recordLostLog(despite: error)
  }

  /// Records the WAL's term and last entry in the term file, before any of the WAL is removed. Returns false if there
  /// is no term file.
  private func recordLostLog(despite error: RecoveryError) throws(RecoveryError) -> Bool {
    do throws(WALError) {
      let device = try device()
      defer { device.shutdown() }
      var file = try TermFile(device)
      guard file.exists else { return false }
      // If the log's end is unknown, only an entry of a later term is certain to be beyond it.
      var end = EntryID(term: file.term, index: .max)
      if case .log(.corrupt(let damage)) = error, let seen = damage.end, seen.index > 0 { end = EntryID(seen) }
      file.promised = LogMark(max(end, file.promised.map(EntryID.init) ?? end))
      if !mutant(.lostLogKeepsTerm) { file.term += 1 }
      file.generation = 0
      try file.write(to: device)
      return true
    } catch {
      throw .log(error)
    }
  }
}

extension EntryID {
  package init(_ mark: LogMark) { self.init(term: mark.term, index: mark.index) }
}

extension LogMark {
  package init(_ entry: EntryID) { self.init(index: entry.index, term: entry.term) }
}
