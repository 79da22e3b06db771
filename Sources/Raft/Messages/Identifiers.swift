// Member IDs and numeric limits.

/// A member ID. Zero means none, and the two largest values identify the local storage threads.
package typealias NodeID = UInt64

package enum Node {
  /// No leader, or no vote.
  package static let none: NodeID = 0
  /// The thread that writes the log and the hard state, if storage writes are asynchronous.
  package static let appendThread: NodeID = .max
  /// The thread that applies committed entries, if storage writes are asynchronous.
  package static let applyThread: NodeID = .max - 1

  package static func isLocalThread(_ id: NodeID) -> Bool { id == appendThread || id == applyThread }
}

package enum Limits {
  /// Larger terms and indexes are rejected on input, so that arithmetic on them cannot overflow.
  package static let numberMax: UInt64 = 1 << 60
  /// No limit on a size.
  package static let unlimited: UInt64 = .max
}
