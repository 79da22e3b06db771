// Decides when a reactor moves connections to another one. New connections are placed by count, because their load is
// unknown. But a client such as kube-apiserver has many idle connections and a few busy ones, which may all land on one
// reactor.

package enum Balancing: String, Sendable, CaseIterable {
  case load, never
  /// After every request. For tests of the move itself.
  case always
}

/// Loads are thousandths of the time that a reactor is busy.
struct Balancer {
  /// A reactor below this load moves no connections. Its requests rarely wait for each other, and one thread makes
  /// larger batches than two.
  static var loadMin: Int { 300 }
  static var gapMin: Int { 200 }
  /// Consecutive sweeps with an imbalance. Counting starts again after a move, so that the loads can settle.
  private var sweeps = 0

  /// The difference in load to even out now. Nil unless the imbalance has lasted for two consecutive sweeps.
  mutating func gap(own: Int, least: Int) -> Int? {
    sweeps = own >= Self.loadMin && own - least >= Self.gapMin ? sweeps + 1 : 0
    guard sweeps == 2 else { return nil }
    sweeps = 0
    return own - least
  }

  /// Whether to move a connection with this load. If so, updates the gap. A load above three quarters of the gap would
  /// mostly reverse the imbalance, so a reactor's only busy connection stays.
  static func takes(_ load: Int, from gap: inout Int) -> Bool {
    guard load > 0, 4 * load <= 3 * gap else { return false }
    gap -= 2 * load
    return true
  }
}
