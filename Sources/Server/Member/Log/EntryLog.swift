// The in-memory tail of the log, which Raft reads: unapplied entries, and those that followers may still need. Raft's
// driver appends each entry to the WAL first.
import NeedletailRaft

package final class EntryLog: LogStorage {
  /// The entry before the first.
  @exclusivity(unchecked) package private(set) var base: EntryID
  /// Entries before `start` are compacted. Their slots are removed once they exceed half of the array.
  @exclusivity(unchecked) private var entries: [Entry] = []
  @exclusivity(unchecked) private var start = 0
  @exclusivity(unchecked) package private(set) var byteCount = 0

  @exclusivity(unchecked) package var hardState = NeedletailRaft.HardState()
  /// The applied membership as of startup or the last snapshot install.
  @exclusivity(unchecked) package var members = ConfigState()
  /// Creates the snapshot offer for a follower whose entries are compacted.
  @exclusivity(unchecked) package var makeSnapshot: (() throws(StorageError) -> NeedletailRaft.Snapshot)?

  package init(after base: EntryID = EntryID(term: 0, index: 0)) { self.base = base }

  package var initialState: (hardState: NeedletailRaft.HardState, members: ConfigState) { (hardState, members) }
  package var firstIndex: UInt64 { base.index + 1 }
  package var lastIndex: UInt64 { base.index + UInt64(entries.count - start) }
  package var last: EntryID { entries.count > start ? entries[entries.count - 1].id : base }

  private func place(of index: UInt64) -> Int { start + Int(index - firstIndex) }

  package func term(at index: UInt64) throws(StorageError) -> UInt64 {
    if index == base.index { return base.term }
    if index < base.index { throw .compacted }
    if index > lastIndex { throw .unavailable }
    return entries[place(of: index)].term
  }

  package func entries(_ range: Range<UInt64>, encodedSizeMax bytes: UInt64) throws(StorageError) -> [Entry] {
    if range.lowerBound < firstIndex { throw .compacted }
    if range.upperBound > lastIndex + 1 { throw .unavailable }
    if range.count == 1 { return [entries[place(of: range.lowerBound)]] }
    return Array(entries[place(of: range.lowerBound)..<place(of: range.upperBound)].prefix(encodedSizeMax: bytes))
  }

  package func snapshot() throws(StorageError) -> NeedletailRaft.Snapshot {
    guard let makeSnapshot else { throw .snapshotTemporarilyUnavailable }
    return try makeSnapshot()
  }

  // MARK: Writing

  /// Overwrites all entries at or after the entry's index. The caller must not leave a gap.
  package func append(_ entry: Entry) {
    precondition(entry.index > base.index && entry.index <= lastIndex + 1, "an entry behind a gap")
    while entry.index <= lastIndex, let last = entries.popLast() { byteCount -= last.data.count }
    entries.append(entry)
    byteCount += entry.data.count
  }

  /// Drops the entries up to and including `index`. Does nothing if that entry is not in memory.
  package func compact(to index: UInt64) {
    guard index > base.index, index <= lastIndex else { return }
    let next = place(of: index) + 1
    base = entries[next - 1].id
    for place in start..<next {
      byteCount -= entries[place].data.count
      entries[place].data = []
    }
    start = next
    guard start > 64, start > entries.count / 2 else { return }
    entries.removeFirst(start)
    start = 0
  }

  /// Sets the term of `base`, which was unknown.
  func setBase(term: UInt64) { base.term = term }

  /// Drops all entries, and continues the log after `mark`.
  package func restart(after mark: EntryID) {
    base = mark
    entries = []
    start = 0
    byteCount = 0
  }
}
