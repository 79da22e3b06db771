import NeedletailSystem
import Synchronization

/// The scrub's metrics. Any thread may read them.
package final class ScrubMetrics: Sendable {
  package let pages = Atomic<UInt64>(0)
  package let bytes = Atomic<UInt64>(0)
  package let passes = Atomic<UInt64>(0)
  /// Corrupt pages found since startup, each counted once.
  package let damagedPages = Atomic<UInt64>(0)
  /// The duration of the last complete pass.
  package let lastPass_ms = Atomic<UInt64>(0)
  private let firstCorruption = Guarded<String?>(nil)
  private let knownPages = Guarded<Set<UInt32?>>([])
  /// Beyond this many corrupt pages, further reports add nothing.
  private static let knownPagesMax = 10_000

  package init() {}

  /// False if the page is already known, or if too many are.
  package func recordCorruption(page: UInt32?, _ text: String) -> Bool {
    guard knownPages.withLock({ $0.count < Self.knownPagesMax && $0.insert(page).inserted }) else { return false }
    damagedPages.wrappingAdd(1, ordering: .relaxed)
    firstCorruption.withLock { $0 = $0 ?? text }
    return true
  }

  /// The reason for a failed health check, worded like etcd's alarm. Nil if no corruption was found.
  package var healthProblem: String? {
    let count = damagedPages.load(ordering: .relaxed)
    guard count > 0, let first = firstCorruption.withLock({ $0 }) else { return nil }
    return "CORRUPT: \(count) corrupt page(s) on disk: \(first)"
  }
}
