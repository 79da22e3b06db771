// The lifecycle of a connection as a state machine. All transitions are listed here, and none is reversible.
//
//     greeting ──▶ serving ──▶ finishing ──▶ lingering ──▶ dead
//         └───────────────────────▲
//
// Any phase can lead to `dead`, because a socket can fail at any time. Each phase reached is a bit in the connection's
// flags, so that the loop can check several conditions with one test. Transitions go through `enter`.

package enum ConnectionPhase: Sendable, CaseIterable {
  /// Accepted; no known protocol has been detected yet.
  case greeting
  /// Requests are read and served.
  case serving
  /// No more requests are read. The contents of `output` and deferred responses are still sent.
  case finishing
  /// All output is sent and the write side is shut down. Input is discarded until the peer closes too, because closing
  /// with unread bytes resets the connection and may destroy the last response in transit.
  case lingering
  /// Failed or finished. The record is freed once no kernel operation refers to it.
  case dead

  package func mayBecome(_ next: ConnectionPhase) -> Bool {
    switch (self, next) {
    case (.greeting, .serving), (.greeting, .finishing), (.serving, .finishing), (.finishing, .lingering): true
    case (_, .dead): self != .dead
    default: false
    }
  }

  fileprivate var flag: ConnectionFlags {
    switch self {
    case .greeting: []
    case .serving: .greeted
    case .finishing: .finishing
    case .lingering: .lingering
    case .dead: .dead
    }
  }
}

extension ReactorConnection {
  package var phase: ConnectionPhase {
    if flags.contains(.dead) { return .dead }
    if flags.contains(.lingering) { return .lingering }
    if flags.contains(.finishing) { return .finishing }
    return flags.contains(.greeted) ? .serving : .greeting
  }

  mutating func enter(_ next: ConnectionPhase) {
    guard phase.mayBecome(next) else { return invalidTransition("from \(phase) to \(next)") }
    flags.insert(next.flag)
  }

  /// Handles an invalid transition, which is a server bug. Debug builds trap. Release builds close the connection, and
  /// the client reconnects.
  mutating func invalidTransition(_ step: String) {
    assertionFailure("a connection can't go \(step)")
    flags.formUnion([.finishing, .broken])
  }
}
