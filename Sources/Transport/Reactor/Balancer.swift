// Decides when a reactor gives connections to another one. New connections are placed by count, because nothing is known about them
// yet. But a client such as kube-apiserver has many idle connections and a few busy ones, which may all land on one reactor.

package enum Balancing: String, Sendable, CaseIterable {
  case load, never
  /// After every request. For tests of the move itself.
  case always
}

/// Loads are thousandths of the time that a reactor is busy.
struct Balancer {
  /// Below this load a request rarely waits for another, and one thread makes larger batches than two.
  static var loadMin: Int { 300 }
  static var gapMin: Int { 200 }
  /// Consecutive sweeps with an imbalance. Counting starts again after a move, so that the loads can settle.
  private var sweeps = 0

  /// The gap to close now; nil while there is none, or while it has not lasted.
  mutating func gap(own: Int, least: Int) -> Int? {
    sweeps = own >= Self.loadMin && own - least >= Self.gapMin ? sweeps + 1 : 0
    guard sweeps == 2 else { return nil }
    sweeps = 0
    return own - least
  }

  /// Whether moving a connection with this load narrows the gap enough. If so, updates the gap. A reactor's only busy connection
  /// therefore stays.
  static func takes(_ load: Int, from gap: inout Int) -> Bool {
    guard load > 0, 4 * load <= 3 * gap else { return false }
    gap -= 2 * load
    return true
  }
}
