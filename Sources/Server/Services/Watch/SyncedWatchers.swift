// The watchers that receive new events directly, and the revision up to which they have received them.
import NeedletailMVCC

struct SyncedWatchers {
  /// The last revision seen.
  private(set) var through: UInt64 = 0
  /// Holds all synced watchers, and temporarily some that are no longer synced: see `remove`.
  private var index = WatchIndex()
  private var stale: [Watcher] = []
  private var future = FutureWatchers()

  var isEmpty: Bool { index.count == 0 }
  var hasStale: Bool { !stale.isEmpty }

  mutating func advance(to revision: UInt64) {
    future.pass(through, through: revision)
    through = revision
  }

  mutating func add(_ watcher: Watcher) {
    assert(watcher.position >= through, "a lagging watcher would miss events")
    watcher.state = .synced
    index.insert(watcher)
    if watcher.position > through { future.add(watcher) }
  }

  /// Ends a watcher's synced state. The caller sets the new state. Removal from the index is deferred: one event or a
  /// closed stream can affect very many watchers at once, and removing them all would delay other clients.
  mutating func remove(_ watcher: Watcher) {
    if watcher.position > through { future.remove(watcher) }
    stale.append(watcher)
  }

  /// Performs one deferred removal. False if none is left.
  mutating func removeOneStale() -> Bool {
    guard let watcher = stale.popLast() else { return false }
    // The watcher may be synced again by now.
    if watcher.state != .synced { index.remove(watcher) }
    return true
  }

  /// Removes a lagging watcher from the index at once, because a watcher can be in only one index.
  mutating func evict(_ watcher: Watcher) { index.remove(watcher) }

  /// Puts back a synced watcher that a collector skipped and removed from the index.
  mutating func restore(_ watcher: Watcher) { if watcher.group == nil { index.insert(watcher) } }

  mutating func collect(_ block: EventBlock, after revision: UInt64, into collector: inout EventCollector) {
    block.forEach(after: revision) { collector.take($0, for: &index) }
  }

  /// The synced watchers whose position is below `revision`.
  func watchers(below revision: UInt64) -> [Watcher] {
    var found: [Watcher] = []
    index.forEachMember { member in
      let watcher = unsafeDowncast(member, to: Watcher.self)
      if watcher.state == .synced, watcher.position < revision { found.append(watcher) }
    }
    return found
  }
}
