// The revisions between the upstream's watch and the replica's store.
//
//   applied ≤ handed ≤ received
//
// A revision is handed to the apply thread only after a probe has returned it or a later one. etcd authorizes a watch
// only when it is created, so the watch alone would deliver data after a revocation.

struct EventBacklog {
  private(set) var applied: UInt64
  private(set) var handed: UInt64
  /// The entries that wait for a probe. A comparison can only be the first.
  private var waiting: [ReplicaEntry] = []
  /// The index and the cost of each list that is handed and not yet applied.
  private var applying: [(index: UInt64, cost: Int)] = []
  private(set) var unpublishedBytes = 0
  /// Ends at `handed`, unless it is empty.
  private(set) var history: RecentHistory

  init(applied: UInt64, _ history: RecentHistory = RecentHistory()) {
    (self.applied, handed, self.history) = (applied, applied, history)
  }

  var received: UInt64 { waiting.last?.index ?? handed }

  mutating func dropWaiting() {
    unpublishedBytes -= waiting.reduce(0) { $0 + $1.cost }
    waiting = []
  }

  /// Takes what a `HistoryCheck` has let through.
  mutating func receive(_ entries: [ReplicaEntry]) {
    unpublishedBytes += entries.reduce(0) { $0 + $1.cost }
    waiting += entries
  }

  mutating func hand(through confirmed: UInt64, _ effects: inout ReplicaEffects) {
    let entries = Array(waiting.prefix { $0.index <= confirmed })
    guard let last = entries.last else { return }
    waiting.removeFirst(entries.count)
    applying.append((last.index, entries.reduce(0) { $0 + $1.cost }))
    history.append(entries.drop { $0.index <= handed })
    handed = last.index
    effects.append(.apply(entries))
  }

  mutating func published(_ revision: UInt64) {
    applied = revision
    unpublishedBytes -= applying.remove { $0.index <= revision }.reduce(0) { $0 + $1.cost }
  }

  func checkInvariants() {
    precondition(applied <= handed && handed <= received && history.entries.last?.index ?? handed == handed)
    precondition(unpublishedBytes == waiting.reduce(0) { $0 + $1.cost } + applying.reduce(0) { $0 + $1.cost })
  }
}
