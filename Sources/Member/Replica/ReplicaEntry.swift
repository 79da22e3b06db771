// An entry for a replica's apply thread. It is never logged. Its index is the store's revision after it is applied.
import NeedletailMVCC

package struct ReplicaEntry: Sendable {
  /// The first byte of an entry.
  enum Kind: UInt8 {
    /// The events of the next revision follow.
    case revision = 1
    /// The events of the current revision follow, which the upstream has sent again.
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

  /// The memory that the entry takes while it waits.
  var cost: Int { bytes.count + 128 }

  mutating func append(event: UnsafeRawBufferPointer) { UpstreamEvent.append(event, to: &bytes) }
}
