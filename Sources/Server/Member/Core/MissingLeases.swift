// Logs why a member that wants a read lease has none. Each reason is logged by the member that knows it.
import NeedletailRaft

struct MissingLeases {
  enum Reason {
    case noOffers(leader: NodeID)
    case frequentWrites(roundTrip_ns: UInt64)
    case distant(roundTrip_ns: UInt64)
    case barred(remaining_ns: UInt64)
    case noQuorum(silent: [NodeID])
    case failedTransfer
    case onlyVoter
  }

  /// A member that wants a lease and has none. The reason is nil if this member does not know it.
  typealias Lack = (id: NodeID, reason: Reason?)

  private let second_ns: UInt64
  /// Since when each member has lacked its lease, and the message that was logged for that.
  private var lacking: [NodeID: (since_ns: UInt64, message: String?)] = [:]
  /// The members that a line of the last minute is about.
  private var logged: [(id: NodeID, at_ns: UInt64)] = []

  init(_ options: ConsensusOptions) { second_ns = options.second_ns }

  /// Logs a reason after five seconds without a lease. Logs again only another reason, and at most once a minute.
  mutating func follow(_ missing: [Lack], now_ns: UInt64, _ effects: inout Effects) {
    guard !missing.isEmpty || !lacking.isEmpty else { return }
    let before = exchange(&lacking, with: [:])
    logged.removeAll { [second_ns] in now_ns >= $0.at_ns + 60 * second_ns }
    for (id, reason) in missing {
      let (since_ns, message) = before[id] ?? (now_ns, nil)
      lacking[id] = (since_ns, message)
      guard now_ns >= since_ns + 5 * second_ns, !logged.contains(where: { $0.id == id }),
        let record = reason?.record(about: id), record.message != message
      else { continue }
      lacking[id] = (since_ns, record.message)
      logged.append((id, now_ns))
      effects.append(.log(record))
    }
  }
}

extension MissingLeases.Reason {
  fileprivate func record(about id: NodeID) -> LogRecord {
    switch self {
    case .noOffers(let leader):
      LogRecord(
        .warning, "no read lease: the leader offers none. Set --read-leases to leader or all on every member",
        ["leader-id": hex(leader)])
    case .frequentWrites(let roundTrip_ns):
      LogRecord(
        .info, "no read lease: writes are too frequent for reads to gain from one",
        ["round-trip-us": roundTrip_ns / 1_000])
    case .distant(let roundTrip_ns):
      LogRecord(
        .warning, "no read lease for a member: its round trip is longer than --heartbeat-interval",
        ["remote-peer-id": hex(id), "round-trip-us": roundTrip_ns / 1_000])
    case .barred(let remaining_ns):
      LogRecord(
        .warning, "no read lease for a member: it has delayed writes",
        ["remote-peer-id": hex(id), "remaining-ms": remaining_ns / 1_000_000])
    case .noQuorum(let silent):
      LogRecord(
        .warning,
        "no read lease: too few voters give promises in time. Set --read-leases to leader or all on every member, "
          + "or raise --heartbeat-interval and --election-timeout",
        ["voters-without-promise": silent.map(hex).joined(separator: ",")])
    case .failedTransfer:
      LogRecord(
        .warning, "no read lease until the next election: a leadership transfer has failed. Run move-leader again")
    case .onlyVoter:
      LogRecord(.info, "no read lease for a member: the only voter grants none", ["remote-peer-id": hex(id)])
    }
  }
}
