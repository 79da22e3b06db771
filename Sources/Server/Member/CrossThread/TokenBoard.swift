// The valid authentication tokens. Members and the log hold only their digests, never the tokens themselves.
import NeedletailMessages
import NeedletailSnapshot
import NeedletailSystem
import Synchronization

/// The session of one token. Shared by the board and the reactors that have seen the token.
package final class TokenSession: Sendable {
  package let caller: Caller
  /// On the monotonic clock.
  private let until_ns: Atomic<UInt64>
  /// The TTL that each use renews. If 0, the expiry time is fixed.
  private let idle_ns: UInt64

  package init(_ caller: Caller, until_ns: UInt64, idle_ns: UInt64 = 0) {
    self.caller = caller
    self.until_ns = Atomic(until_ns)
    self.idle_ns = idle_ns
  }

  /// Returns whether the token is still valid, and renews it if so.
  package func use(now_ns: UInt64) -> Bool {
    let until = until_ns.load(ordering: .relaxed)
    guard now_ns < until else { return false }
    // Renew at most once a second, so that most uses write nothing.
    if idle_ns > 0, until &+ 1_000_000_000 < now_ns &+ idle_ns {
      until_ns.store(now_ns &+ idle_ns, ordering: .relaxed)
    }
    return true
  }

  /// When it expires unless it is used again. This time never decreases.
  package var end_ns: UInt64 { until_ns.load(ordering: .relaxed) }

  package func isOver(now_ns: UInt64) -> Bool { until_ns.load(ordering: .relaxed) <= now_ns }
}

package final class TokenBoard: Sendable {
  private let sessions = Guarded<[[UInt8]: TokenSession]>([:])
  private let idle_ns = Atomic<UInt64>(300_000_000_000)
  private static let countMax = 65_536

  package init() {}

  /// Sets how long a token stays valid after its last use.
  package func setIdleTime(seconds: Int) { idle_ns.store(UInt64(seconds) * 1_000_000_000, ordering: .relaxed) }

  package static func digest(_ token: UnsafeRawBufferPointer) -> [UInt8]? {
    guard let digest = try? Digest() else { return nil }
    guard (try? digest.update(token)) != nil else { return nil }
    return try? digest.value()
  }

  /// Adds the tokens of applied logins.
  package func add(_ logins: [Login]) {
    let (now, idle) = (monotonicNanoseconds(), idle_ns.load(ordering: .relaxed))
    sessions.withLock { sessions in
      for login in logins {
        if sessions.count >= TokenBoard.countMax { TokenBoard.makeRoom(&sessions, now) }
        sessions[login.digest] = TokenSession(login.caller, until_ns: now + idle, idle_ns: idle)
      }
    }
  }

  /// Evicts expired tokens. If they are fewer than an eighth of all, it also evicts an arbitrary eighth.
  private static func makeRoom(_ sessions: inout [[UInt8]: TokenSession], _ now: UInt64) {
    let before = sessions.count
    sessions = sessions.filter { !$0.value.isOver(now_ns: now) }
    guard sessions.count > before * 7 / 8 else { return }
    for digest in Array(sessions.keys.prefix(before / 8)) { sessions[digest] = nil }
  }

  package func session(_ token: UnsafeRawBufferPointer) -> TokenSession? {
    guard let digest = TokenBoard.digest(token) else { return nil }
    return sessions.withLock { $0[digest] }
  }
}
