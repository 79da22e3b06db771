// The Raft log: the stored entries, the unstable tail, and the commit and applied indexes.

struct RaftLog {
  let storage: any LogStorage
  private(set) var unstable: UnstableLog
  /// Invariant: `applied <= applying <= committed <= lastIndex`.
  private(set) var committed: UInt64
  /// The last index that was handed to the application to apply.
  private(set) var applying: UInt64
  /// The last index that the application has applied.
  private(set) var applied: UInt64

  /// The maximum size of the entries that are handed out but not yet applied. A single entry may exceed it.
  let applyingSizeMax: UInt64
  private var applyingSize: UInt64 = 0
  private var isApplyingPaused = false

  let listener: LogListener?

  init(storage: any LogStorage, applyingSizeMax: UInt64, listener: LogListener?) {
    self.storage = storage
    self.applyingSizeMax = applyingSizeMax
    self.listener = listener
    unstable = UnstableLog(after: storage.lastIndex)
    committed = storage.firstIndex - 1
    applying = committed
    applied = committed
  }

  func log(_ level: LogLevel, _ text: @autoclosure () -> String) {
    if let listener { listener(level, text()) }
  }

  var summary: String {
    "committed=\(committed), applied=\(applied), applying=\(applying), unstable.offset=\(unstable.offset), "
      + "unstable.offsetInProgress=\(unstable.offsetInProgress), len(unstable.Entries)=\(unstable.entries.count)"
  }

  // MARK: Reading

  var firstIndex: UInt64 { unstable.firstIndex ?? storage.firstIndex }

  var lastIndex: UInt64 { unstable.lastIndex ?? storage.lastIndex }

  func term(at index: UInt64) throws(StorageError) -> UInt64 {
    if let term = unstable.term(at: index) { return term }
    // The entry before the first is compacted, but its term is kept to match appends that follow it.
    if index < firstIndex - 1 { throw .compacted }
    if index > lastIndex { throw .unavailable }
    return try storage.term(at: index)
  }

  /// Zero where the term is not known.
  func termOrZero(at index: UInt64) -> UInt64 { (try? term(at: index)) ?? 0 }

  var lastID: EntryID {
    let index = lastIndex
    return EntryID(term: termOrZero(at: index), index: index)
  }

  func has(_ id: EntryID) -> Bool {
    guard let term = try? term(at: id.index) else { return false }
    return term == id.term
  }

  /// Whether a log that ends with `id` is at least as up to date as this one.
  func isUpToDate(_ id: EntryID) -> Bool { id >= lastID }

  /// Entries from `index` to the end, as many as fit.
  func entries(from index: UInt64, encodedSizeMax bytes: UInt64) throws(StorageError) -> [Entry] {
    if index > lastIndex { return [] }
    return try slice(index..<lastIndex + 1, encodedSizeMax: bytes)
  }

  /// A prefix of `range` with at most `bytes` encoded bytes, but at least one entry.
  func slice(_ range: Range<UInt64>, encodedSizeMax bytes: UInt64) throws(StorageError) -> [Entry] {
    if range.isEmpty { return [] }
    if range.lowerBound < firstIndex { throw .compacted }
    if range.upperBound > lastIndex + 1 { throw .unavailable }
    if range.lowerBound >= unstable.offset {
      return Array(unstable.slice(range).prefix(encodedSizeMax: bytes))
    }
    let cut = min(range.upperBound, unstable.offset)
    var found = try storage.entries(range.lowerBound..<cut, encodedSizeMax: bytes)
    if range.upperBound <= unstable.offset || UInt64(found.count) < cut - range.lowerBound { return found }
    let size = found.encodedSize
    if size >= bytes { return found }
    let more = unstable.slice(unstable.offset..<range.upperBound).prefix(encodedSizeMax: bytes - size)
    // `prefix` returns at least one entry, so only a single entry can exceed the limit.
    if more.count == 1, size + more.encodedSize > bytes { return found }
    found += more
    return found
  }

  func snapshot() throws(StorageError) -> Snapshot {
    if let snapshot = unstable.snapshot { return snapshot }
    return try storage.snapshot()
  }

  /// The best guess at where this log matches another whose entry at `index` has `term`. That is the largest index up
  /// to `index` whose term is at most `term` or unknown. An unknown term is returned as 0.
  ///
  /// Terms never decrease along a log, so a binary search finds it.
  func conflict(upTo index: UInt64, term: UInt64) -> EntryID {
    if index > lastIndex { return EntryID(term: 0, index: index) }
    // Invariant: terms from `high` on exceed `term`. The term at `low` is unknown or at most `term`.
    let first = firstIndex - 1
    var low = first == 0 ? 0 : first - 1
    if index <= low { return EntryID(term: 0, index: index) }
    var high = index + 1
    while high - low > 1 {
      let middle = low + (high - low) / 2
      if termOrZero(at: middle) <= term { low = middle } else { high = middle }
    }
    return EntryID(term: termOrZero(at: low), index: low)
  }

  // MARK: Appending

  /// Appends the consecutive `entries` after `previous`, and commits as far as both logs are known to match. Returns
  /// the last matching index, or nil if the log lacks `previous`. The caller must have checked that no committed entry
  /// would be replaced.
  mutating func append(after previous: EntryID, _ entries: [Entry], leaderCommit: UInt64) -> UInt64? {
    guard has(previous) else { return nil }
    let last = previous.index + UInt64(entries.count)
    if mutant(.truncatesMatchingPrefix) {
      append(entries[...])
    } else if let conflict = firstConflict(entries) {
      append(entries[conflict...])
    }
    commit(to: mutant(.commitsLeaderCommit) ? min(leaderCommit, lastIndex) : min(leaderCommit, last))
    return mutant(.acknowledgesOwnLastIndex) ? lastIndex : last
  }

  /// The position of the first entry that the log lacks or has with a different term.
  private func firstConflict(_ entries: [Entry]) -> Int? {
    for (position, entry) in entries.enumerated() where !has(entry.id) {
      if entry.index <= lastIndex {
        log(
          .info,
          "found conflict at index \(entry.index) [existing term: \(termOrZero(at: entry.index)), conflicting term: "
            + "\(entry.term)]")
      }
      return position
    }
    return nil
  }

  mutating func append(_ entries: ArraySlice<Entry>) {
    guard let first = entries.first else { return }
    precondition(
      first.index > committed || mutant(.truncatesMatchingPrefix), "an append below the commit index")
    let listener = listener
    unstable.truncateAndAppend(entries) { level, text in listener?(level, text()) }
  }

  /// For a leader's own entries, which never truncate the log.
  mutating func appendAtEnd(_ entries: consuming [Entry]) {
    assert(entries.first?.index == lastIndex + 1 && unstable.offset + UInt64(unstable.entries.count) == lastIndex + 1)
    unstable.append(entries)
  }

  /// Discards the log, which restarts after the snapshot.
  mutating func restore(_ snapshot: Snapshot) {
    log(
      .info,
      "log [\(summary)] starts to restore snapshot [index: \(snapshot.index), term: \(snapshot.term)]")
    committed = snapshot.index
    unstable.restore(snapshot)
  }

  // MARK: Committing

  /// The commit index never decreases. The caller must have checked that the log reaches `index`.
  mutating func commit(to index: UInt64) {
    if index <= committed { return }
    precondition(index <= lastIndex, "a commit beyond the log")
    committed = index
  }

  /// Commits `index`, which a quorum has, only if its entry is of the leader's own term. An entry of an earlier term
  /// can be overwritten by a later leader even if a quorum has it.
  mutating func commitIfCurrent(_ index: UInt64, term: UInt64) -> Bool {
    if index <= committed || term == 0 { return false }
    let termThere = termOrZero(at: index)
    if termThere != term, !(mutant(.commitsEarlierTerms) && termThere != 0) { return false }
    commit(to: index)
    return true
  }

  mutating func setCommitted(atStart index: UInt64) { committed = index }

  // MARK: Applying

  var hasSnapshotPending: Bool { unstable.snapshot != nil }

  /// Committed entries may be applied before they are locally durable only if storage writes are synchronous.
  private func appliableIndex(allowUnstable: Bool) -> UInt64 {
    allowUnstable ? committed : min(committed, unstable.offset - 1)
  }

  func hasNextCommitted(allowUnstable: Bool) -> Bool {
    !isApplyingPaused && !hasSnapshotPending && applying < appliableIndex(allowUnstable: allowUnstable)
  }

  func nextCommitted(allowUnstable: Bool) throws(StorageError) -> [Entry] {
    guard hasNextCommitted(allowUnstable: allowUnstable) else { return [] }
    let range = applying + 1..<appliableIndex(allowUnstable: allowUnstable) + 1
    return try slice(range, encodedSizeMax: applyingSizeMax - applyingSize)
  }

  mutating func acceptApplying(to index: UInt64, size: UInt64, allowUnstable: Bool) {
    precondition(index <= committed, "applying what is not committed")
    applying = index
    applyingSize += size
    // If not all entries were handed out, the next one would exceed the limit, so pause.
    isApplyingPaused =
      applyingSize >= applyingSizeMax || index < appliableIndex(allowUnstable: allowUnstable)
  }

  mutating func applied(to index: UInt64, size: UInt64) {
    precondition(index <= committed && index >= applied, "applied beyond what is committed, or backwards")
    applied = index
    applying = max(applying, index)
    applyingSize -= min(applyingSize, size)
    isApplyingPaused = applyingSize >= applyingSizeMax
  }

  // MARK: Durability

  mutating func acceptUnstable() { unstable.acceptInProgress() }

  mutating func stable(to id: EntryID) {
    let listener = listener
    unstable.stable(to: id) { level, text in listener?(level, text()) }
  }

  mutating func stableSnapshot(at index: UInt64) { unstable.stableSnapshot(at: index) }
}
