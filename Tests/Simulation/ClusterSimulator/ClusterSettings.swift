// The settings of a run besides its seed: the duration, and the faults and clients to include. Shrinking a failure
// reduces them.

package struct ClusterSettings: Sendable, Equatable {
  package enum Clocks: String, Sendable, CaseIterable {
    /// Clock rates differ by at most the permitted drift with lease reads, and by up to a factor of two otherwise.
    case bounded
    /// Lease reads are enabled, and clock rates differ by far more than the permitted drift. Stale reads are expected.
    case unbounded
  }

  /// The virtual time during which faults occur.
  package var seconds = 2.0
  package var clocks = Clocks.bounded
  /// The numbers of the faults to inject. Nil for all.
  package var faults: Set<Int>?
  /// The numbers of the clients to run. Nil for all.
  package var clients: Set<Int>?

  package init() {}

  /// The equivalent options of `needletail-sim replay`.
  package var words: String {
    var words = ["--seconds \(seconds)"]
    if clocks != .bounded { words.append("--clocks \(clocks.rawValue)") }
    if let faults { words.append("--faults \(ClusterSettings.list(faults))") }
    if let clients { words.append("--clients \(ClusterSettings.list(clients))") }
    return words.joined(separator: " ")
  }

  private static func list(_ numbers: Set<Int>) -> String {
    numbers.isEmpty ? "none" : numbers.sorted().map(String.init).joined(separator: ",")
  }

  /// Parses `none` or comma-separated numbers. Nil for anything else.
  package static func numbers(_ text: String) -> Set<Int>? {
    if text == "none" { return [] }
    var numbers: Set<Int> = []
    for word in text.split(separator: ",", omittingEmptySubsequences: false) {
      guard let number = Int(word), number >= 0 else { return nil }
      numbers.insert(number)
    }
    return numbers
  }
}
