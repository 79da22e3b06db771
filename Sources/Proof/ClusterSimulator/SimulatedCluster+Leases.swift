// S3: no lease expires within its last acknowledged TTL, or while a timely renewal waits at the leader.

import NeedletailMember
import NeedletailMessages
import NeedletailSimulator

struct LeaseOracle {
  /// The last few that were granted; some of them live.
  var recent: [Int64] = []
  /// The virtual time before which each may not expire.
  var promised_ns: [Int64: Int64] = [:]
  var revokedByClients: Set<Int64> = []
}

extension SimulatedCluster {
  /// A TTL counts from when the request was sent.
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

  /// A leader's revocation is applied for the first time.
  func expired(_ lease: Int64) throws {
    faults[.leaseExpiry] += 1
    note("lease \(lease) expires")
    guard let end_ns = leases.promised_ns[lease], now_ns < end_ns else { return }
    throw Violation("lease \(lease) expired \((end_ns - now_ns) / 1_000_000) ms before its acknowledged TTL")
  }

  /// The holder renews at the last moment, and the leader may be slow to hear from its followers just then.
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
