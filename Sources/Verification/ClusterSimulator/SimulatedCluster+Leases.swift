// S3: no lease expires within its last acknowledged TTL, or while a timely renewal waits at the leader.

import NeedletailMember
import NeedletailMessages
import NeedletailSimulator

struct LeaseOracle {
  /// The most recently granted leases. Some of them still exist.
  var recent: [Int64] = []
  /// The virtual time before which each lease must not expire.
  var promised_ns: [Int64: Int64] = [:]
  var revokedByClients: Set<Int64> = []
}

extension SimulatedCluster {
  /// Records the TTL that a response promises. It counts from when the request was sent.
  func noteLease(_ request: ClientRequest, _ response: Response, sent_ns: Int64) throws {
    guard case .success(let body) = response else { return }
    switch request {
    case .keepAlive(let lease): promise(lease, ttl: try body.withUnsafeBytes { try LeaseResponse($0).ttl }, sent_ns)
    case .command(let command):
      guard case .grant(let lease, let ttl) = command.kind else { return }
      leases.recent = leases.recent.suffix(5) + [lease]
      promise(lease, ttl: ttl, sent_ns)
    default: break
    }
  }

  private func promise(_ lease: Int64, ttl: Int64, _ sent_ns: Int64) {
    let end_ns = sent_ns + ttl * 1_000_000_000
    guard ttl > 0, end_ns > leases.promised_ns[lease] ?? 0 else { return }
    leases.promised_ns[lease] = end_ns
    guard random.chance(perMille: 500) else { return }
    queue.add(.renew(lease: lease), after: max(0, end_ns - now_ns - random.between(1...20_000_000)))
  }

  /// Called when a leader's revocation is first applied.
  func expired(_ lease: Int64) throws {
    faults[.leaseExpiry] += 1
    note("lease \(lease) expires")
    guard let end_ns = leases.promised_ns[lease], now_ns < end_ns else { return }
    throw Violation("lease \(lease) expired \((end_ns - now_ns) / 1_000_000) ms before its acknowledged TTL")
  }

  /// Renews at the last moment. The followers' messages to the leader may be delayed just then.
  func renewLate(_ lease: Int64) throws {
    guard phase != .quiet, let leader = leader(), let process = leader.process else { return }
    let (term, sent_ns) = (process.node.standing.term, now_ns)
    let isTimely = now_ns < leases.promised_ns[lease] ?? 0
    if isHostile, settings.faults == nil, random.chance(perMille: 500) {
      let until_ns = now_ns + random.between(0...Int64(options.election_ns) * 3 / 4)
      for member in members { network.stall(link(member, leader), until_ns: until_ns) }
    }
    let request = SimulatedRequest(.leaseKeepAlive, LeaseRequest(lease))
    request.onResponse = { [unowned self, unowned process] response in
      guard case .success(let body) = response else { return }
      let ttl = try body.withUnsafeBytes { try LeaseResponse($0).ttl }
      promise(lease, ttl: ttl, sent_ns)
      guard ttl == 0, isTimely, process.node.standing.term == term, !leases.revokedByClients.contains(lease) else {
        return
      }
      throw Violation("lease \(lease) expired while a timely renewal waited at the leader")
    }
    faults[.lateRenewal] += 1
    try send(request, to: leader)
  }
}
