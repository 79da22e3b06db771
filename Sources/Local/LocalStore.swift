// The Swift API of local reads: opening a store and running read transactions.

import NeedletailBackend
import NeedletailThreads

/// The store of a replica that runs on this host with `--local-reads`.
///
/// Reads are serializable, with bounded staleness. Any number of threads may read at once. A forked child must open a
/// store of its own.
public final class LocalStore: Sendable {
  /// Unchecked Sendable: a reader is either in `idle` or used by one call.
  private struct Reader: @unchecked Sendable {
    let handle: ReaderHandle
    var view: LocalView?
  }

  private let source: LocalSource
  private let idle = Guarded<[Reader]>([])

  /// Opens the store in a replica's data directory. Throws `unavailable` unless the replica has begun to serve.
  ///
  /// A read contains every write that the upstream acknowledged more than `maxStaleness` earlier, or it fails. The
  /// limit must be at least 2 seconds. Nil means no limit.
  public init(dataDirectory: String, maxStaleness: Duration? = .seconds(10)) throws(LocalStoreError) {
    source = try LocalSource.open(
      dataDirectory: dataDirectory,
      maxStaleness_ns: maxStaleness.map { UInt64(clamping: $0.attoseconds / 1_000_000_000) })
  }

  deinit {
    // In a forked child, a thread that no longer exists may hold the lock.
    guard source.database.home.isHere else { return }
    for reader in idle.withLock({ $0 }) { reader.handle.free() }
  }

  /// Runs `body` on the latest revision and returns its result. The replica cannot reuse that revision's pages until
  /// `body` returns.
  ///
  /// Throws `behind` at once if the revision is below `minRevision`. Also throws `stale`, `unavailable` and `replaced`,
  /// and rethrows errors from `body`.
  public func read<Result>(minRevision: Int64 = 0, _ body: (borrowing LocalSnapshot) throws -> Result) throws -> Result
  {
    var reader = try takeReader()
    defer {
      if reader.handle.unpinAndCheckClosing() { source.database.closeFileIfUnpinned() }
      idle.withLock { $0.append(reader) }
    }
    try source.pin(reader.handle, minRevision: minRevision, &reader.view)
    guard let view = reader.view else { preconditionFailure("a successful pin sets the view") }
    return try body(LocalSnapshot(view))
  }

  private func takeReader() throws(LocalStoreError) -> Reader {
    if source.database.home.isHere, let reader = idle.withLock({ $0.popLast() }) { return reader }
    return Reader(handle: try engine { () throws(DatabaseError) in try source.database.makeReader() })
  }

  /// Closes the store. Reads in progress continue, and later ones throw. Releasing the store also closes it.
  public func close() { source.database.close() }
}
