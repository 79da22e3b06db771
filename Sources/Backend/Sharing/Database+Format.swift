// Keeping releases 0.1.0 and 0.2.0 safe beside a shared writer.
//
// They know only `flock`. The participants' shared `flock` excludes their writers, but not their readers. So a shared
// file has format 3, which they reject, and a writer converts both meta pages before it changes a tree.
//
// An exclusive `flock` during the conversion proves that no such reader came earlier. If participating readers opened
// the file first, the writer cannot get that lock and cannot tell who holds it. It then pins the checkpoint that any
// earlier reader must be using, and asks the participants to release their `flock`, which format 3 has made redundant.
// The pin ends when the writer gets the exclusive lock. It is recorded in the meta page, so that it survives the writer.

extension Database {
  /// Pins the durable checkpoint if a reader of an earlier release may have the file open. Called before the first
  /// checkpoint of a shared writer.
  func holdForEarlierReleases(_ participant: Participant, _ writer: inout Writer) {
    let isConverted = writer.sharedFormat.isConverted
    if participant.isExclusive {
      writer.sharedFormat.endHold()
    } else if !isConverted {
      writer.sharedFormat.hold(writer.checkpoints.durable)
    }
    // Readers that want to join need not wait for the syncs that follow.
    if isConverted || !participant.isExclusive { participant.admitOthers() }
  }

  /// Ends the pin for readers of earlier releases if the exclusive `flock` can be taken. True if this call has ended
  /// it.
  func endHoldForEarlierReleases(_ participant: Participant, _ writer: inout Writer) -> Bool {
    guard writer.sharedFormat.heldForEarlierReleases != nil, participant.excludeOthers(ifAlone: false) else {
      return false
    }
    writer.sharedFormat.endHold()
    participant.memory[.releasesFlock].relaxed = 0
    participant.admitOthers()
    return true
  }

  /// Checkpoints until both meta pages say whether the file is shared. Under the checkpoint lock.
  func convertFormat(marksClose: Bool = false) throws(DatabaseError) {
    while withWriter({ $0.sharedFormat.needsCheckpoint }), var work = try begin(force: true) {
      work.meta.isClosedCleanly = marksClose
      try finish(work)
    }
  }

  /// Restores the unshared format if this is the last participant. Under all locks, after `save`.
  ///
  /// Others stay excluded until `admitOthers`, because at process exit other threads may still write. After a failure the
  /// file keeps format 3 and all its data, as after a crash.
  func endSharing() {
    guard let participant = writer.exporter?.participant, writer.sharedFormat.isShared, writer.latch == nil,
      participant.excludeOthers(ifAlone: true)
    else { return }
    writer.sharedFormat.endSharing()
    participant.memory[.releasesFlock].relaxed = 0
    // At process exit, a thread that has already reserved the turn would write without clearing the mark.
    try? convertFormat(marksClose: turns != nil && writer.turn.reservations == 0 && !mutant(.closeNotMarked))
  }
}
