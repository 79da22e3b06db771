// One peer connection, and whether it is still alive.
//
// Any byte that arrives counts, so a connection is not closed because its ping is queued behind entries on a slow link.
// The dialer pings once a second, and the accepting side responds with pongs. If the accepting side receives data but
// no pings, it sends pings of its own to show that it is alive.
//
// TCP repairs a lost packet quickly only if another one follows, and otherwise waits 200 ms or more. A follower's data
// connection is mostly idle, so the dialer also pings while it waits for the result of a request.
import NeedletailRaft

struct PeerSession {
  enum Phase { case handshake, open, closing }

  enum Action { case ping(UInt64), close }

  let id: ConnectionID
  /// Nil for a connection that was accepted.
  let line: PeerLine?
  var phase = Phase.handshake
  var peer: NodeID
  /// The peer's latest hello, once the connection is open.
  var hello: PeerHello?
  private(set) var heard_ns: UInt64
  /// When this side last sent a ping or a pong.
  private var signaled_ns: UInt64
  /// The time of the first ping since data last arrived. A paused process sends none, so its pause closes no
  /// connection.
  private var firstUnackedPing_ns: UInt64?
  /// When the last ping that got its pong was sent.
  private(set) var ackedPing_ns: UInt64 = 0
  private(set) var roundTrip_ns: UInt64 = 0
  /// When a ping must follow the last request, unless its result has come.
  private(set) var followUp_ns: UInt64?

  init(_ id: ConnectionID, line: PeerLine?, now_ns: UInt64) {
    (self.id, self.line, peer) = (id, line, line?.peer ?? Node.none)
    (heard_ns, signaled_ns) = (now_ns, now_ns)
  }

  mutating func heard(now_ns: UInt64) { (heard_ns, firstUnackedPing_ns) = (now_ns, nil) }

  mutating func signaled(now_ns: UInt64) { signaled_ns = now_ns }

  /// Returns the round trip, unless the ping had no timestamp.
  mutating func takePong(_ sent_ns: UInt64, now_ns: UInt64) -> UInt64? {
    guard sent_ns != 0 else { return nil }
    ackedPing_ns = sent_ns
    roundTrip_ns = now_ns - min(now_ns, sent_ns)
    return roundTrip_ns
  }

  /// Returns `followUp_ns`. Its least wait lets a write on a local network complete first. Heartbeats keep a control
  /// connection busy.
  mutating func sentRequest(_ options: ConsensusOptions, now_ns: UInt64) -> UInt64? {
    guard line?.channel == .data else { return nil }
    followUp_ns = now_ns + min(max(2 * roundTrip_ns, options.heartbeat_ns / 10), options.heartbeat_ns)
    return followUp_ns
  }

  /// Called at least once a second, and at `followUp_ns`.
  mutating func check(_ options: ConsensusOptions, now_ns: UInt64, awaitsResult: (NodeID) -> Bool) -> Action? {
    let action = checkLiveness(options, now_ns: now_ns)
    guard followUp_ns ?? .max <= now_ns else { return action }
    followUp_ns = awaitsResult(peer) ? now_ns + options.heartbeat_ns : nil
    return action ?? (followUp_ns == nil ? nil : .ping(0))
  }

  private mutating func checkLiveness(_ options: ConsensusOptions, now_ns: UInt64) -> Action? {
    let limit_ns = options.peerTimeout_ns
    // The handshake's timeout counts from the connection's start, so that a trickle of bytes cannot keep an
    // unidentified client connected.
    guard phase == .open else { return now_ns >= signaled_ns + limit_ns ? .close : nil }
    guard line != nil else {
      guard now_ns < heard_ns + 3 * limit_ns else { return .close }
      guard heard_ns >= signaled_ns + 2 * options.second_ns else { return nil }
      signaled_ns = now_ns
      // Send no timestamp, because the pong would measure the queue.
      return .ping(0)
    }
    if let firstUnackedPing_ns, now_ns >= firstUnackedPing_ns + limit_ns { return .close }
    guard now_ns >= signaled_ns + options.second_ns else { return nil }
    (signaled_ns, firstUnackedPing_ns) = (now_ns, firstUnackedPing_ns ?? now_ns)
    return .ping(now_ns)
  }
}
