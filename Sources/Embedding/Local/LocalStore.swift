// The Swift API of local reads: opening a store and running read transactions.

import NeedletailBackend

/// The store of a replica that runs on this host with `--local-reads`.
///
/// Reads are serializable, with bounded staleness. Any number of threads may read at once. A forked child must open a
/// store of its own.
public final class LocalStore: Sendable {
  private struct ReaderState {
    let reader: PooledReader
    var view: LocalView?
  }

  private let source: LocalSource
  private let readers = ReaderPool { $0.deallocate() }

  /// Opens the store in a replica's data directory. Throws `unavailable` unless the replica has begun to serve.
  ///
  /// A read contains every write that the upstream acknowledged more than `maxStaleness` earlier, or it fails. The
  /// limit must be at least 2 seconds. Nil means no limit.
  public init(dataDirectory: String, maxStaleness: Duration? = .seconds(10)) throws(LocalStoreError) {
    source = try LocalSource.open(
      dataDirectory: dataDirectory,
      maxStaleness_ns: maxStaleness.map { UInt64(clamping: $0.attoseconds / 1_000_000_000) })
  }

  /// Runs `body` on the latest revision and returns its result. The replica cannot reuse that revision's pages until
  /// `body` returns.
  ///
  /// Throws `behind` at once if the revision is below `minRevision`. Also throws `stale`, `unavailable` and `replaced`,
  /// and rethrows errors from `body`.
  public func read<Result>(minRevision: Int64 = 0, _ body: (borrowing LocalSnapshot) throws -> Result) throws -> Result
  {
    let state = try takeReader().assumingMemoryBound(to: ReaderState.self)
    defer { withExtendedLifetime(self) { _ = state.pointee.reader.end() } }
    try source.pin(state.pointee.reader.handle, minRevision: minRevision, &state.pointee.view)
    guard let view = state.pointee.view else { preconditionFailure("a successful pin sets the view") }
    return try body(LocalSnapshot(view))
  }

  private func takeReader() throws(LocalStoreError) -> UnsafeMutableRawPointer {
    if let reserved = readers.takeReserved() { return reserved }
    return try engine { () throws(DatabaseError) in
      try readers.takeOther(of: source.database) {
        let state = UnsafeMutablePointer<ReaderState>.allocateCacheLines()
        state.initialize(to: ReaderState(reader: $0))
        return UnsafeMutableRawPointer(state)
      }
    }
  }

  /// Closes the store. Reads in progress continue, and later ones throw. Releasing the store also closes it.
  public func close() { source.database.close() }
}
