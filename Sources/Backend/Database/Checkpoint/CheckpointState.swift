// The writer's record of the durable checkpoint and of the one in flight.

/// A checkpoint that has been pinned and is to be written.
struct PendingCheckpoint {
  var meta: Meta
  var slot: Int
  /// The bitmap groups that have changed since the slot was last written.
  var groups: [(group: Int, words: [UInt64])]
  /// Bytes published since the previous checkpoint.
  var bytes: UInt64
  /// The pinned snapshot, if it is hidden from readers.
  var export: Export?
}

/// Under the writer lock.
struct CheckpointState {
  /// The durable checkpoint's transaction, meta slot, number and user words.
  private(set) var durable: UInt64
  private(set) var slot: Int
  private(set) var number: UInt64
  private(set) var words: [UInt64]
  /// Whether this writer has marked the durable checkpoint (`Meta.isClosedCleanly`).
  private(set) var hasMarkedClose = false
  /// The transaction of the checkpoint that is being written.
  private(set) var inFlight: UInt64?
  /// The transaction that was loaded from the file.
  private(set) var recovered: UInt64
  /// Bytes published since the last checkpoint began.
  private(set) var unsavedBytes: UInt64 = 0

  init(_ opened: Database.Recovered) {
    (durable, recovered) = (opened.checkpoint.transaction, opened.meta.transaction)
    (slot, number, words) = (opened.slot, opened.checkpoint.checkpoint, opened.checkpoint.wordList)
  }

  /// Adopts the checkpoint of another writer.
  mutating func reload(_ opened: Database.Recovered) {
    let kept = (inFlight, unsavedBytes)
    self = CheckpointState(opened)
    (inFlight, unsavedBytes) = kept
  }

  @inline(__always) mutating func noteWritten(bytes: UInt64) { unsavedBytes += bytes }

  var nextSlot: Int { 1 - slot }

  mutating func begin(_ meta: Meta, groups: [(group: Int, words: [UInt64])]) -> PendingCheckpoint {
    assert(meta.checkpoint == number + 1 && meta.transaction >= durable)
    defer { (inFlight, unsavedBytes) = (meta.transaction, 0) }
    return PendingCheckpoint(meta: meta, slot: nextSlot, groups: groups, bytes: unsavedBytes)
  }

  mutating func complete(_ work: PendingCheckpoint) {
    hasMarkedClose = work.meta.isClosedCleanly
    (durable, slot, number) = (work.meta.transaction, work.slot, work.meta.checkpoint)
    (words, inFlight) = (work.meta.wordList, nil)
  }

  /// Unpins a failed checkpoint. Its bytes count as unsaved again, because the next checkpoint must save them.
  mutating func abandon(_ work: PendingCheckpoint) {
    unsavedBytes += work.bytes
    inFlight = nil
  }

  /// Unpins a checkpoint whose outcome is unknown. Safe only if no page will be reused.
  mutating func forgetInFlight() { inFlight = nil }
}
