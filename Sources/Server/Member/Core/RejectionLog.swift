// Logs each rejection of a peer once a minute. A member of another history may dial twice a second for days.
import NeedletailRaft

struct RejectionLog {
  private static var recentMax: Int { 64 }

  private let interval_ns: UInt64
  private var recent: [(peer: NodeID, text: String, at_ns: UInt64)] = []

  init(_ options: ConsensusOptions) { interval_ns = 60 * options.second_ns }

  mutating func log(_ rejection: PeerRejection, of peer: NodeID, now_ns: UInt64, _ effects: inout Effects) {
    recent.removeAll { [interval_ns] in now_ns >= $0.at_ns + interval_ns }
    guard !recent.contains(where: { $0.peer == peer && $0.text == rejection.text }) else { return }
    recent = recent.suffix(Self.recentMax - 1) + [(peer, rejection.text, now_ns)]
    effects.log(.warning, "rejected a peer", ["remote-peer-id": hex(peer), "why": rejection.text])
  }
}
