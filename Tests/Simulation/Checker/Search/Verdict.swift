// The result and the limits of a check.

package enum Verdict: Equatable, Sendable {
  case linearizable
  case notLinearizable(Refutation)
  /// The search reached a limit. This never counts as a pass.
  case unknown(Limits.Kind)

  /// The verdict as it is printed.
  package var word: String {
    switch self {
    case .linearizable: "linearizable"
    case .notLinearizable: "not-linearizable"
    case .unknown: "unknown"
    }
  }
}

/// The farthest point that the search reached: a response that no order of the calls explains.
package struct Refutation: Equatable, Sendable {
  /// The line numbers of the call and of its response.
  package var callLine: Int
  package var responseLine: Int
}

/// The limits of one check, for all keys of a file.
package struct Limits: Sendable {
  package enum Kind: Equatable, Sendable { case time, memory }

  package var seconds: Double
  package var bytes: Int

  package init(seconds: Double = 60, bytes: Int = 1 << 30) {
    self.seconds = seconds
    self.bytes = bytes
  }
}
