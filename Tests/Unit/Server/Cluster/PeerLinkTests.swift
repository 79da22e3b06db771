// When a peer is dialed again, and when a connection counts as dead.
import Testing

@testable import NeedletailMember

struct PeerLinkTests {
  private let second_ns: UInt64 = 1_000_000_000

  /// The peer had connected to this member, so the first dial has no delay. Then the peer became unreachable.
  @Test func redialsOfAnUnreachablePeerBackOffToOneSecond() throws {
    var link = PeerLink(1, ["http://127.0.0.1:1"], now_ns: 0)
    link.dialSoon()
    var (now_ns, pauses) = (1_000 * second_ns, [UInt64]())
    for attempt in 0..<12 as Range<UInt64> {
      let due_ns = max(now_ns, try #require(link.dialDue_ns(.control)))
      pauses.append(due_ns - now_ns)
      now_ns = due_ns
      _ = link.beginDial(.control, now_ns: now_ns)
      _ = link.lost(.control, second_ns: second_ns, noise: 37 * attempt, now_ns: now_ns)
    }
    #expect(pauses[0] == 0 && pauses[1] >= 30_000_000)
    #expect(pauses[1...] == pauses[1...].sorted()[...] && pauses.last == second_ns)
  }

  /// The second in which the connection closes. Bytes arrive until `heardUntil`, but no pong does.
  private func closingSecond(heardUntil: UInt64, from first: UInt64 = 1) -> UInt64? {
    var session = PeerSession(ConnectionID(1), line: PeerLine(peer: 2, channel: .data), now_ns: 0)
    session.phase = .open
    return (first...100).first { second in
      if second <= heardUntil { session.heard(now_ns: second * second_ns) }
      if case .close = session.check(ConsensusOptions(), now_ns: second * second_ns, awaitsResult: { _ in false }) {
        return true
      }
      return false
    }
  }

  /// The milliseconds at which a ping follows the requests. Their results come at 250 ms.
  private func followUps(requests: [UInt64], roundTrip_ms: UInt64) -> [UInt64] {
    var session = PeerSession(ConnectionID(1), line: PeerLine(peer: 2, channel: .data), now_ns: 0)
    session.phase = .open
    _ = session.takePong(1, now_ns: 1 + roundTrip_ms * 1_000_000)
    return (0..<1_000).filter { ms in
      if requests.contains(ms) { _ = session.sentRequest(ConsensusOptions(), now_ns: ms * 1_000_000) }
      return session.check(ConsensusOptions(), now_ns: ms * 1_000_000) { _ in ms < 250 } != nil
    }
  }

  @Test func pingsFollowARequestUntilItsResultComes() {
    #expect(followUps(requests: [0], roundTrip_ms: 15) == [30, 130, 230])
    #expect(followUps(requests: [0], roundTrip_ms: 0) == [10, 110, 210])
    #expect(followUps(requests: [0], roundTrip_ms: 80) == [100, 200])
    #expect(followUps(requests: Array(stride(from: 0, to: 250, by: 20)), roundTrip_ms: 15) == [])
  }

  @Test func aPeerConnectionClosesAfterFiveSecondsOfSilence() {
    #expect(closingSecond(heardUntil: 0) == 6)
    #expect(closingSecond(heardUntil: 60) == 65)
    #expect(closingSecond(heardUntil: 0, from: 30) == 35, "a process that was paused blames no connection")
  }
}
