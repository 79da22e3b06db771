// The errors of local reads.

import NeedletailBackend

/// An error thrown by a local read.
@nonexhaustive public enum LocalStoreError: Error, Sendable, Equatable {
  /// No replica serves the directory with `--local-reads`: it has not started, it is restarting, or its upstream has
  /// denied it. An open store works again once the replica serves.
  case unavailable(dataDirectory: String)
  /// The replica has not confirmed within the maximum staleness that it is current.
  case stale
  /// The store's revision is below the requested minimum.
  case behind(revision: Int64, minRevision: Int64)
  /// The data directory was created again. Open a new store.
  case replaced
  /// The maximum staleness is below 2 seconds.
  case stalenessLimitInvalid
  /// A newer release wrote the store.
  case unsupportedFormat(found: UInt64)
  /// The store is corrupt: a record is malformed, or the tree of keys is missing.
  case corrupt
  /// The database file has failed. Missing permissions give `io` with `EACCES`.
  case database(DatabaseError)
}

extension LocalStoreError: CustomStringConvertible {
  /// A one-line message that describes the error.
  public var description: String {
    switch self {
    case .unavailable(let directory):
      "no replica serves local reads in \(directory): the path is not its --data-dir, or it is not running with "
        + "--local-reads, is starting, or is denied by its upstream"
    case .stale: "the store is stale: the replica is stopped, is behind, or cannot reach its upstream"
    case .behind(let revision, let minimum): "the store is at revision \(revision), below the minimum of \(minimum)"
    case .replaced: "the replica's data directory was created again: close the store and open it again"
    case .stalenessLimitInvalid:
      "the maximum staleness must be at least 2 seconds, because an idle replica probes its upstream once a second"
    case .unsupportedFormat(let found):
      "the store has format \(found); this release supports up to \(LocalView.formats.upperBound): upgrade Needletail"
    case .corrupt: "the store is corrupt: delete the replica's data directory, and it copies its upstream again"
    case .database(let error): error.description
    }
  }
}

/// Calls the engine, and converts its error.
@inline(__always) func engine<R>(_ body: () throws(DatabaseError) -> R) throws(LocalStoreError) -> R {
  do { return try body() } catch { throw error == .replaced ? .replaced : .database(error) }
}
