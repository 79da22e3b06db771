// An endpoint's current TLS policy. It is reloaded when its files change, so a new certificate needs no restart.
import NeedletailSystem
import Synchronization

/// Sendable: the state is guarded, and the generation atomic.
package final class TLSEndpoint: Sendable {
  /// The name in the log: client or peer.
  package let name: String
  package let options: TLSOptions
  /// Incremented each time a policy is loaded.
  package let generation = Atomic<Int>(0)
  package let failures = Atomic<Int>(0)
  private let state = Guarded(State())

  private struct State {
    var policy: TLSPolicy?
    var madeAt_ns: UInt64 = 0
    /// The state of the files when the policy was loaded, and at the last poll.
    var marks: [[Int]] = []
    var lastFingerprints: [[Int]] = []
  }

  package init(_ name: String, _ options: TLSOptions) {
    self.name = name
    self.options = options
  }

  /// Loads the policy from its files. No handshake can succeed before the first successful load.
  package func load() throws(TLSFileError) {
    // Stat the files before reading them, so that a concurrent change is detected later.
    let marks = options.files.map { $0.mark() }
    let policy = try TLSPolicy(options)
    state.withLock { state in
      state = State(policy: policy, madeAt_ns: monotonicNanoseconds(), marks: marks, lastFingerprints: marks)
    }
    generation.wrappingAdd(1, ordering: .releasing)
  }

  package var policy: TLSPolicy? { state.withLock { $0.policy } }

  package enum Change: Sendable {
    case reloaded
    /// The previous policy stays in effect.
    case failed(TLSFileError)
  }

  /// Polls the files; call it about once a second. Changed files are reloaded once they are stable between two polls,
  /// so that a certificate and its key are loaded as a pair.
  package func look() -> Change? {
    let marks = options.files.map { $0.mark() }
    let now_ns = monotonicNanoseconds()
    let (isDue, hasChanged) = state.withLock { state in
      let isStill = marks == state.lastFingerprints
      state.lastFingerprints = marks
      let hasChanged = marks != state.marks
      let isOld = state.policy != nil && now_ns > state.madeAt_ns + TLSEndpoint.lifetime_ns
      return (isStill && (hasChanged || isOld), hasChanged)
    }
    guard isDue else { return nil }
    do {
      try load()
      return hasChanged ? .reloaded : nil
    } catch {
      failures.wrappingAdd(1, ordering: .relaxed)
      // Do not retry until the files change again or `lifetime_ns` has passed.
      state.withLock { state in
        state.marks = marks
        state.madeAt_ns = now_ns
      }
      return .failed(error)
    }
  }

  /// A policy is reloaded at this age even if its files are unchanged, which rotates the session ticket keys.
  private static let lifetime_ns: UInt64 = 12 * 3_600 * 1_000_000_000
}
