// A damaged log in a cluster, where others have the same entries. It is given up, and a new one begins behind the tree.
//
// Three things were promised by the old one. Its votes: the member goes on in a term later than any that it knew, which the term file
// has. What it acknowledged to the leader: that later term ends the leader's, and the next one asks anew. And commits that rest on its
// entries: it votes for no log that is shorter (`RaftOptions.promised`).
import NeedletailRaft
import NeedletailWAL

extension RecoveryError {
  /// The log is gone or damaged.
  package var isOfLog: Bool {
    switch self {
    case .log(.corrupt), .log(.missingSegment): true
    default: isOfLogsEnd
    }
  }

  /// Its end is gone, and all that there is of it could be read.
  package var isOfLogsEnd: Bool {
    switch self {
    case .logLost, .logEndsEarly, .log(.endMissing): true
    default: false
    }
  }
}

extension LogOpener {
  /// `error`: why it can't be opened. The tree is durable. False, and nothing has changed, where the member's term is not known.
  package func giveUp(for error: RecoveryError) throws(RecoveryError) -> Bool {
    guard try keepPromises(despite: error) else { return false }
    do throws(WALError) {
      let device = try device()
      defer { device.shutdown() }
      try WAL.putAside(on: device)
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
    _ = try keepPromises(despite: error)
  }

  /// Has the term file say what the log promised, before anything of the log goes. False where there is none.
  private func keepPromises(despite error: RecoveryError) throws(RecoveryError) -> Bool {
    do throws(WALError) {
      let device = try device()
      defer { device.shutdown() }
      var file = try TermFile(device)
      guard file.exists else { return false }
      // Where its end is not known, only an entry of a later term is surely beyond it.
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
