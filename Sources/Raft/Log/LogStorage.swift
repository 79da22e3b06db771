// The interface through which Raft reads the log that the application stores.

package enum StorageError: Error, Equatable, Sendable, CustomStringConvertible {
  /// The entry was compacted, and is covered by a snapshot.
  case compacted
  /// The entry does not exist.
  case unavailable
  /// Already applied entries must be read from disk first. Retry later.
  case temporarilyUnavailable
  /// A snapshot is being created. Retry later.
  case snapshotTemporarilyUnavailable
  /// There is a newer snapshot than the one given.
  case snapshotOutOfDate
  /// The device failed, and its contents can no longer be trusted.
  case failed(String)

  package var description: String {
    switch self {
    case .compacted: "requested index is unavailable due to compaction"
    case .unavailable: "requested entry at index is unavailable"
    case .temporarilyUnavailable: "requested entries are temporarily unavailable"
    case .snapshotTemporarilyUnavailable: "snapshot is temporarily unavailable"
    case .snapshotOutOfDate: "requested index is older than the existing snapshot"
    case .failed(let text): text
    }
  }
}

/// The application writes the storage as `Ready` directs. Raft reads it only on the caller's thread, during its calls.
package protocol LogStorage: AnyObject {
  /// The last stored state. Read once, at startup. `members` is as of the applied index, so it belongs with the state
  /// machine.
  var initialState: (hardState: HardState, members: ConfigState) { get }

  /// The first entry that is not compacted, or `lastIndex + 1` if there is none.
  var firstIndex: UInt64 { get }

  var lastIndex: UInt64 { get }

  /// The term of an entry of `firstIndex - 1 ... lastIndex`.
  func term(at index: UInt64) throws(StorageError) -> UInt64

  /// A prefix of `range` with at most `bytes` encoded bytes, but at least one entry.
  func entries(_ range: Range<UInt64>, encodedSizeMax bytes: UInt64) throws(StorageError) -> [Entry]

  func snapshot() throws(StorageError) -> Snapshot
}
