// Counts watchers and their keys, for the limits on new watches.
import NeedletailMember

struct WatcherCounts {
  private(set) var total = 0
  private(set) var keyBytes = 0
  /// Only connections that have a watcher.
  private var byConnection: [CallID.Connection: Int] = [:]

  func count(on connection: CallID.Connection) -> Int { byConnection[connection, default: 0] }

  mutating func add(_ watcher: Watcher) {
    total += 1
    byConnection[watcher.stream.connection, default: 0] += 1
    keyBytes += watcher.interest.keys.byteCount
  }

  mutating func remove(_ watcher: Watcher) {
    let connection = watcher.stream.connection
    total -= 1
    let others = byConnection[connection, default: 1] - 1
    byConnection[connection] = others > 0 ? others : nil
    keyBytes -= watcher.interest.keys.byteCount
  }

  func checkInvariants() {
    assert(total >= byConnection.count && keyBytes >= 0)
    assert(total > 0 || keyBytes == 0)
    assert((total == 0) == byConnection.isEmpty)
  }
}
