// The tail of the log that is not yet known to be durable.

/// Entries, and possibly a snapshot before them, whose write has not started or not finished. They must be read from
/// here, because storage may still hold the entries that they replace.
struct UnstableLog {
  private(set) var snapshot: Snapshot?
  private(set) var entries: [Entry] = []
  /// The index of `entries[0]`. If storage has an entry at this index, the next write truncates storage.
  private(set) var offset: UInt64
  /// Writes of the entries before this index have started. Invariant:
  /// `offset <= offsetInProgress <= offset + entries.count`.
  private(set) var offsetInProgress: UInt64
  private var isSnapshotInProgress = false

  init(after lastIndex: UInt64) {
    offset = lastIndex + 1
    offsetInProgress = lastIndex + 1
  }

  var firstIndex: UInt64? { snapshot.map { $0.index + 1 } }

  var lastIndex: UInt64? {
    entries.isEmpty ? snapshot?.index : offset + UInt64(entries.count) - 1
  }

  func term(at index: UInt64) -> UInt64? {
    if index < offset { return snapshot?.index == index ? snapshot?.term : nil }
    guard index - offset < UInt64(entries.count) else { return nil }
    return entries[Int(index - offset)].term
  }

  /// `range` must be within bounds.
  func slice(_ range: Range<UInt64>) -> ArraySlice<Entry> {
    entries[Int(range.lowerBound - offset)..<Int(range.upperBound - offset)]
  }

  // MARK: Starting writes

  var nextEntries: [Entry] { offsetInProgress == offset ? entries : Array(entries[Int(offsetInProgress - offset)...]) }

  var hasNext: Bool { offsetInProgress < offset + UInt64(entries.count) || (snapshot != nil && !isSnapshotInProgress) }

  var nextSnapshot: Snapshot? { isSnapshotInProgress ? nil : snapshot }

  mutating func acceptInProgress() {
    offsetInProgress = offset + UInt64(entries.count)
    isSnapshotInProgress = snapshot != nil
  }

  // MARK: Completing writes

  /// Marks the entries up to `id` as durable. The caller has checked by the term that no write in flight can replace
  /// them.
  mutating func stable(to id: EntryID, log: (LogLevel, @autoclosure () -> String) -> Void) {
    guard let term = term(at: id.index) else {
      log(.info, "entry at index \(id.index) missing from unstable log; ignoring")
      return
    }
    if id.index < offset {
      log(.info, "entry at index \(id.index) matched unstable snapshot; ignoring")
      return
    }
    if term != id.term {
      log(
        .info,
        "entry at (index,term)=(\(id.index),\(id.term)) mismatched with entry at (\(id.index),\(term)) in unstable log;"
          + " ignoring")
      return
    }
    let count = Int(id.index + 1 - offset)
    if count == entries.count { entries = [] } else { entries.removeFirst(count) }
    offset = id.index + 1
    offsetInProgress = max(offsetInProgress, offset)
  }

  mutating func stableSnapshot(at index: UInt64) {
    guard snapshot?.index == index else { return }
    snapshot = nil
    isSnapshotInProgress = false
  }

  // MARK: Replacing

  mutating func restore(_ new: Snapshot) {
    snapshot = new
    isSnapshotInProgress = false
    entries = []
    offset = new.index + 1
    offsetInProgress = offset
  }

  /// `new` must follow the last entry. An empty log takes the array without copying it.
  mutating func append(_ new: consuming [Entry]) { if entries.isEmpty { entries = new } else { entries += new } }

  /// The first of `new` must follow or replace an entry that is here or in storage.
  mutating func truncateAndAppend(
    _ new: ArraySlice<Entry>, log: (LogLevel, @autoclosure () -> String) -> Void
  ) {
    guard let from = new.first?.index else { return }
    if from == offset + UInt64(entries.count) {
      entries += new
    } else if from <= offset {
      log(.info, "replace the unstable entries from index \(from)")
      entries = Array(new)
      offset = from
      offsetInProgress = from
    } else {
      log(.info, "truncate the unstable entries before index \(from)")
      entries.removeLast(entries.count - Int(from - offset))
      entries += new
      offsetInProgress = min(offsetInProgress, from)
    }
  }
}
