// Performs the TLS handshakes of incoming peer connections. Each runs on its own thread, because it may need DNS
// lookups. Their number is bounded: at the limit, a new connection evicts the oldest handshake if that one is slow.
import CNeedletail
import Glibc
import NeedletailSystem
import NeedletailTransport

final class PeerTLSAcceptor: Sendable {
  private struct PendingHandshake {
    let descriptor: Int32
    /// The source network.
    let source: UInt64
    let since_ns: UInt64
    var isEvicted = false
  }

  private struct PendingHandshakes {
    var all: [UInt64: PendingHandshake] = [:]
    var last: UInt64 = 0
  }

  static let handshakesMax = 64
  static let handshakesPerSourceMax = 32
  private static let patience_ns: UInt64 = 500_000_000

  private let security: PeerSecurity
  private let guests = Guarded(PendingHandshakes())

  init(_ security: PeerSecurity) { self.security = security }

  /// Calls `done` on another thread if the handshake and its checks succeed.
  func greet(_ connection: PeerConnection, _ done: @escaping @Sendable (PeerConnection) -> Void) {
    _ = nt_set_blocking(connection.descriptor, 0)
    guard let number = admit(connection.descriptor) else { return }
    do {
      let thread = try Thread("peer-greeting", niceness: 5) { [self] in
        let isWelcome = welcome(connection)
        // Unregister first, because the descriptor may be closed and reused afterwards.
        guests.withLock { $0.all[number] = nil }
        if isWelcome { done(connection) }
      }
      thread.detach()
    } catch {
      guests.withLock { $0.all[number] = nil }
      security.report(PeerAddress(of: connection.descriptor).description, "\(error)")
    }
  }

  private func admit(_ descriptor: Int32) -> UInt64? {
    let guest = PendingHandshake(
      descriptor: descriptor, source: PeerAddress(of: descriptor).source, since_ns: monotonicNanoseconds())
    return guests.withLock { guests in
      let ofSource = guests.all.filter { $0.value.source == guest.source }
      let crowd = ofSource.count >= PeerTLSAcceptor.handshakesPerSourceMax ? ofSource : guests.all
      if ofSource.count >= PeerTLSAcceptor.handshakesPerSourceMax || guests.all.count >= PeerTLSAcceptor.handshakesMax {
        // The evicted thread wakes and exits. Until then, the limit is exceeded by one.
        let oldest = crowd.filter { !$0.value.isEvicted }.min { $0.value.since_ns < $1.value.since_ns }
        guard let oldest, guest.since_ns - oldest.value.since_ns >= PeerTLSAcceptor.patience_ns,
          guests.all.count < 2 * PeerTLSAcceptor.handshakesMax
        else { return nil }
        guests.all[oldest.key]?.isEvicted = true
        shutdown(oldest.value.descriptor, Int32(SHUT_RDWR))
      }
      guests.last += 1
      guests.all[guests.last] = guest
      return guests.last
    }
  }

  private func welcome(_ connection: PeerConnection) -> Bool {
    do {
      connection.cipher = try security.welcome(connection.descriptor)
      return true
    } catch {
      security.report(PeerAddress(of: connection.descriptor).description, error.description)
      PeerHandshake(connection.descriptor).linger()
      return false
    }
  }
}
