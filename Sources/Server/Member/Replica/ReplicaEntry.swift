// An entry for a replica's apply thread. It is never logged. Its index is the store's revision after it is applied.
import NeedletailMVCC

package struct ReplicaEntry: Sendable {
  /// The first byte of an entry.
  enum Kind: UInt8 {
    /// The events of the next revision follow.
    case revision = 1
    /// The events of a base copy's revision follow, which the store has only as their results.
    case comparison
    /// The revision to compact to follows, in 8 bytes.
    case compaction
  }

  package let index: UInt64
  package private(set) var bytes: [UInt8]

  init(_ kind: Kind, index: UInt64) { (self.index, bytes) = (index, [kind.rawValue]) }

  init(compactingTo revision: UInt64, index: UInt64) {
    self.init(.compaction, index: index)
    withUnsafeBytes(of: revision) { bytes += $0 }
  }

  /// The same events, for a comparison with the store.
  var asComparison: ReplicaEntry {
    var entry = self
    entry.bytes[0] = Kind.comparison.rawValue
    return entry
  }

  /// The memory that the entry takes while it waits.
  var cost: Int { bytes.count + 128 }

  /// The revisions in a WatchResponse, in its order.
  static func revisions(in response: UnsafeRawBufferPointer) throws -> [ReplicaEntry] {
    var entries: [ReplicaEntry] = []
    try UpstreamEvent.forEach(in: response) { event, message in
      if event.revision != entries.last?.index { entries.append(ReplicaEntry(.revision, index: event.revision)) }
      UpstreamEvent.append(message, to: &entries[entries.count - 1].bytes)
    }
    return entries
  }

  /// The events are valid only during `body`.
  func withEvents<Found>(_ body: ([UpstreamEvent]) throws -> Found) throws -> Found {
    try bytes.withUnsafeBytes { bytes in
      var events: [UpstreamEvent] = []
      try UpstreamEvent.forEach(in: UnsafeRawBufferPointer(rebasing: bytes[1...])) { event, _ in events.append(event) }
      return try body(events)
    }
  }
}
