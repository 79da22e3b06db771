/// The records and recovery results that the log exposes to its caller.

/// Raft's hard state.
package struct HardState: Sendable, Equatable {
  package var term: UInt64
  package var vote: UInt64
  package var commit: UInt64

  package init(term: UInt64 = 0, vote: UInt64 = 0, commit: UInt64 = 0) {
    self.term = term
    self.vote = vote
    self.commit = commit
  }
}

/// An entry's index and term.
package struct LogMark: Sendable, Equatable {
  package var index: UInt64
  package var term: UInt64

  package init(index: UInt64 = 0, term: UInt64 = 0) {
    self.index = index
    self.term = term
  }
}

/// The durable prefix: all groups up to `group`, and the current log's entries up to `index`.
package struct DurablePoint: Sendable, Equatable {
  /// Sequence number of the last group of the contiguous durable prefix, as `submit` returned it.
  package var group: UInt64
  /// Highest index of the contiguous durable prefix. It decreases when an append supersedes durable entries.
  package var index: UInt64
  /// Term of the entry at `index`; 0 when the log no longer knows it.
  package var term: UInt64
}

/// A record that is replayed on open, in log order. Payloads are valid only during the callback.
package enum RecoveredRecord {
  /// Supersedes all earlier entries with an index at or above its own.
  case entry(index: UInt64, term: UInt64, payload: UnsafeRawBufferPointer)
  case hardState(HardState)
  /// A snapshot covers the state up to this entry. Unless the log holds that entry, the log restarts after it.
  case snapshot(LogMark)
  case metadata(UnsafeRawBufferPointer)
}

/// The result of recovery.
package struct RecoveryReport: Sendable {
  package var storeID: StoreID
  /// True if no log existed and a new one was created.
  package var created: Bool
  package var hardState: HardState?
  package var snapshot: LogMark?
  package var metadata: [UInt8]
  /// The entry before the oldest retained one. Entries at or below it may have been recycled.
  package var floor: LogMark
  /// The last entry of the log.
  package var last: LogMark
  package var segments: Int
  package var records: UInt64
  package var torn: TornTail?
  /// The new names of the segments that a repair set aside.
  package var lost: [String]
}

/// A tail that a crash left partly written. It was never acknowledged, and is copied aside and truncated.
package struct TornTail: Sendable, Equatable {
  package var file: String
  package var offset: UInt64
  package var length: UInt64
  /// The first lost entry, from its header if that survived. Otherwise the expected index, with term 0.
  package var first: LogMark
  /// The file that holds the copy; empty when the disk was full.
  package var copy: String
  package var reason: String
}
