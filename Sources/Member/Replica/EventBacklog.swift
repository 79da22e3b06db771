// The revisions between the upstream's watch and the replica's store.
//
//   applied ≤ handed ≤ received
//
// A revision is handed to the apply thread only after a probe has returned it or a later one. etcd authorizes a watch
// only when it is created, so the watch alone would deliver data after a revocation.
import NeedletailMVCC

struct EventBacklog {
  private(set) var applied: UInt64
  private(set) var handed: UInt64
  /// The entries that wait for a probe. A comparison can only be the first.
  private var waiting: [ReplicaEntry] = []
  /// The index and the cost of each list that is handed and not yet applied.
  private var applying: [(index: UInt64, cost: Int)] = []
  private(set) var unpublishedBytes = 0
  /// The watch begins with a revision that the store has already, because etcd before 3.4.36 and 3.5.18 silently omits
  /// deletions from a watch that starts at the compacted revision.
  private var expectsRepetition = false

  init(applied: UInt64) { (self.applied, handed) = (applied, applied) }

  var received: UInt64 { waiting.last?.index ?? handed }

  /// Call when a watch begins at `handed`, or else after it.
  mutating func beginWatch(repeating: Bool) {
    dropWaiting()
    expectsRepetition = repeating
  }

  mutating func dropWaiting() {
    unpublishedBytes -= waiting.reduce(0) { $0 + $1.cost }
    waiting = []
  }

  /// Takes the events of a watch response, which holds whole revisions. If this throws, none was taken.
  mutating func receive(_ response: [UInt8]) throws {
    var (entries, last, mayRepeat) = ([ReplicaEntry](), received, expectsRepetition)
    try response.withUnsafeBytes { response in
      try UpstreamEvent.forEach(in: response) { event, message in
        if event.revision != entries.last?.index {
          let isRepeated = mayRepeat && event.revision == last
          guard isRepeated || event.revision == last + 1 else {
            throw Divergence("the watch sent revision \(event.revision) after \(last)")
          }
          entries.append(ReplicaEntry(isRepeated ? .comparison : .revision, index: event.revision))
          (last, mayRepeat) = (event.revision, false)
        }
        entries[entries.count - 1].append(event: message)
      }
    }
    expectsRepetition = mayRepeat
    unpublishedBytes += entries.reduce(0) { $0 + $1.cost }
    waiting += entries
  }

  mutating func hand(through confirmed: UInt64, _ effects: inout ReplicaEffects) {
    let entries = Array(waiting.prefix { $0.index <= confirmed })
    guard let last = entries.last else { return }
    waiting.removeFirst(entries.count)
    applying.append((last.index, entries.reduce(0) { $0 + $1.cost }))
    handed = last.index
    effects.append(.apply(entries))
  }

  mutating func published(_ revision: UInt64) {
    applied = revision
    unpublishedBytes -= applying.remove { $0.index <= revision }.reduce(0) { $0 + $1.cost }
  }

  func checkInvariants() {
    precondition(applied <= handed && handed <= received)
    precondition(unpublishedBytes == waiting.reduce(0) { $0 + $1.cost } + applying.reduce(0) { $0 + $1.cost })
  }
}
