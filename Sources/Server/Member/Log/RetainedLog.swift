// The log as Raft reads it. The tail comes from memory. Older entries, for lagging followers, come from WAL segments.
import NeedletailRaft
import NeedletailWAL

final class RetainedLog: LogStorage {
  /// The limit of disk reads per call of `RaftNode.work`. The thread that waits for them also sends heartbeats.
  static let readsMax = 2

  private let end: EntryLog
  private let log: WAL
  @exclusivity(unchecked) var readsLeft = readsMax
  /// The number of entries read from disk.
  private(set) var readCount = 0

  init(_ end: EntryLog, _ log: WAL) {
    self.end = end
    self.log = log
  }

  var initialState: (hardState: NeedletailRaft.HardState, members: ConfigState) { end.initialState }
  /// Never entry 1: a joining member needs a snapshot, because no entry lists the initial members.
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
