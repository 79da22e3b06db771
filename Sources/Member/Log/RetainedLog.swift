// The log as Raft reads it: its end from memory, and before that, for followers that are further behind, what segments still hold.
import NeedletailRaft
import NeedletailWAL

final class RetainedLog: LogStorage {
  /// Reads of the disk between two pieces of work: the thread that waits for them sends heartbeats, too.
  static let readsMax = 2

  private let end: EntryLog
  private let log: WAL
  @exclusivity(unchecked) var readsLeft = readsMax
  /// Entries that were read from disk.
  private(set) var readCount = 0

  init(_ end: EntryLog, _ log: WAL) {
    self.end = end
    self.log = log
  }

  var initialState: (hardState: NeedletailRaft.HardState, members: ConfigState) { end.initialState }
  /// Never the very first entry: who joins needs a snapshot, because no entry says who the founders are.
  var firstIndex: UInt64 { min(end.base.index, max(log.readableAfter, 1)) + 1 }
  var lastIndex: UInt64 { end.lastIndex }

  func snapshot() throws(StorageError) -> NeedletailRaft.Snapshot { try end.snapshot() }

  func term(at index: UInt64) throws(StorageError) -> UInt64 {
    guard index < end.base.index else { return try end.term(at: index) }
    guard let term = log.term(at: index), term > 0 else { throw .compacted }
    return term
  }

  func entries(_ range: Range<UInt64>, encodedSizeMax bytes: UInt64) throws(StorageError) -> [Entry] {
    guard range.lowerBound < end.firstIndex else { return try end.entries(range, encodedSizeMax: bytes) }
    guard readsLeft > 0 else { throw .temporarilyUnavailable }
    readsLeft -= 1
    var found: [Entry] = []
    log.read(from: range.lowerBound) { mark, payload in
      if range.contains(mark.index) { found.append(Entry(term: mark.term, index: mark.index, bytes: payload)) }
    }
    guard !found.isEmpty else { throw .compacted }
    found = Array(found[...].prefix(encodedSizeMax: bytes))
    readCount += found.count
    return found
  }
}
