// The FIFO queue of lagging watchers that wait for a catch-up read.

struct LagQueue {
  private var waiting: [Watcher] = []
  /// The head of the queue. Earlier elements have been dequeued.
  private var first = 0

  var isEmpty: Bool { first == waiting.count }

  mutating func append(_ watcher: Watcher) { waiting.append(watcher) }

  /// Dequeues the watchers for the next read. The first determines where the read starts. Later ones join if they are
  /// at or after that position, or, within a large revision, at exactly that offset. At most `4 * most` entries are
  /// examined. Watchers that cannot join keep their order.
  mutating func take(most: Int) -> [Watcher] {
    var taken: [Watcher] = []
    var kept: [Watcher] = []
    let end = min(waiting.count, first + 4 * most)
    while first < end, taken.count < most {
      let watcher = waiting[first]
      first += 1
      guard watcher.state == .queued, !watcher.stream.isClosed else { continue }
      guard !watcher.mustWait else {
        watcher.park()
        continue
      }
      if taken.first.map({ watcher.canJoin($0) }) ?? true { taken.append(watcher) } else { kept.append(watcher) }
    }
    first -= kept.count
    for (i, watcher) in kept.enumerated() { waiting[first + i] = watcher }
    if first == waiting.count || first > 4 * most {
      waiting.removeFirst(first)
      first = 0
    }
    return taken
  }
}
