import NeedletailThreads
import Synchronization

/// What the scrub has found; any thread reads it.
package final class ScrubFigures: Sendable {
  package let pages = Atomic<UInt64>(0)
  package let bytes = Atomic<UInt64>(0)
  package let passes = Atomic<UInt64>(0)
  /// Pages found damaged since the start, each counted once.
  package let damagedPages = Atomic<UInt64>(0)
  /// How long the last whole pass took.
  package let lastPass_ms = Atomic<UInt64>(0)
  private let firstDamage = Guarded<String?>(nil)

  package init() {}

  package func noteDamage(_ text: String) {
    damagedPages.wrappingAdd(1, ordering: .relaxed)
    firstDamage.withLock { $0 = $0 ?? text }
  }

  /// For health answers, in the words of etcd's alarm; nil while nothing is damaged.
  package var illness: String? {
    let count = damagedPages.load(ordering: .relaxed)
    guard count > 0, let first = firstDamage.withLock({ $0 }) else { return nil }
    return "CORRUPT: \(count) corrupt page(s) on disk: \(first)"
  }
}
