// Resource limits for watches.

package struct WatchOptions: Sendable {
  /// The approximate limit on recent changes in memory and, separately, on changes queued by the apply thread.
  package var ringBytes = 32 << 20
  /// The bytes that one stream may have in flight. Beyond this, the stream pauses and catches up later.
  package var streamBytes = 1 << 20
  /// The shared budget of all streams. Beyond it, each stream is limited to `reducedStreamBytes`. A larger message is
  /// sent only if the total stays within 125% of this budget.
  package var allStreamsBytes = 256 << 20
  package var reducedStreamBytes = 4 << 10
  /// The limit on events encoded in one pass, for all groups together. The catch-up threads share another such amount.
  package var collectedBytes = 32 << 20
  /// Responses are split between revisions at about this size.
  package var responseBytes = 1 << 20
  /// For a watcher that accepts fragments, responses are also split within a revision at this size. etcd's value.
  package var fragmentBytes = 2 << 20
  /// For lagging watchers, a larger revision is read in parts. A watcher that accepts fragments receives each part as
  /// it is read.
  package var revisionBytes = 4 << 20
  /// A watcher that does not accept fragments receives a revision above `revisionBytes` in one response of at most
  /// about this size.
  package var wholeBytes = 1 << 30
  /// The responses that may wait behind a fragmented revision. Beyond this, the stream's requests are not reported as
  /// consumed.
  package var heldMax = 128
  /// The hub's own thread catches up a watcher that lags by at most this many bytes of recent changes.
  package var joinBytes = 256 << 10
  /// The interval of progress notifications for idle watchers that request them. Jitter adds up to a tenth.
  package var progress_ms: UInt64 = 600_000
  /// A stream that has used up its own budget for this long is logged.
  package var unread_ms: UInt64 = 10_000
  /// The most watchers across all streams. `keyBytesMax` limits the total size of their keys.
  package var watchersMax = 1 << 20
  /// The most watchers across the streams of one connection.
  package var connectionWatchersMax = 1 << 17
  package var keyBytesMax = 256 << 20
  /// The changes that one catch-up read takes from the history. etcd sends up to 1,000 revisions in one response. A
  /// backlog of that size gets one response here too, and only a complete response can carry the store's revision.
  package var changesPerRead = 1024
  /// The most lagging watchers that one catch-up read serves.
  package var membersPerRead = 4096
  /// The minimum budget for deferred watcher removals in one turn.
  package var removalsPerTurn = 256

  package init() {}
}
