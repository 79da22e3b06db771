// Counts, per stream, the synced watchers that start at a future revision. A stream with such a watcher must not
// receive a progress response.

struct FutureWatchers {
  /// By watcher position, which is the revision before the start revision.
  private var positions: [UInt64: [ObjectIdentifier: (stream: WatchStream, count: Int)]] = [:]

  mutating func add(_ watcher: Watcher) {
    let stream = watcher.stream
    stream.futureCount += 1
    positions[watcher.position, default: [:]][ObjectIdentifier(stream), default: (stream, 0)].count += 1
  }

  /// The watcher must have been added, and the hub's `through` must still be below its position.
  mutating func remove(_ watcher: Watcher) {
    let stream = watcher.stream
    let id = ObjectIdentifier(stream)
    guard let there = positions[watcher.position]?[id] else { return }
    stream.futureCount -= 1
    positions[watcher.position]?[id] = there.count > 1 ? (stream, there.count - 1) : nil
    if positions[watcher.position]?.isEmpty ?? false { positions[watcher.position] = nil }
  }

  /// Removes the positions up to `through`. O(min(revisions passed, positions)).
  mutating func pass(_ before: UInt64, through: UInt64) {
    guard !positions.isEmpty, through > before else { return }
    if through - before < UInt64(positions.count) {
      for position in before + 1...through { pass(position) }
    } else {
      for position in positions.keys.filter({ $0 <= through }) { pass(position) }
    }
  }

  private mutating func pass(_ position: UInt64) {
    for there in (positions.removeValue(forKey: position) ?? [:]).values { there.stream.futureCount -= there.count }
  }
}
