// Counts the connections of each client address across all reactors. Used only if a per-address limit is set, and only
// when a connection opens or closes.
import NeedletailSystem

final class AddressCounts: Sendable {
  private let counts = Guarded<[UInt64: Int]>([:])

  /// Counts a connection, unless the address has `limit` already.
  func admit(_ source: UInt64, limit: Int) -> Bool {
    counts.withLock { counts in
      guard counts[source, default: 0] < limit else { return false }
      counts[source, default: 0] += 1
      return true
    }
  }

  func release(_ source: UInt64) {
    counts.withLock { counts in
      guard let count = counts[source] else { return }
      counts[source] = count > 1 ? count - 1 : nil
    }
  }
}
