// The promises that leases make, and the requests that put them to the test.
//
// S3: no lease expires within its last acknowledged TTL, or while a timely renewal waits at the leader.
// S5: a checkpoint never leaves a lease less than its acknowledged TTL, and members know only applied checkpoints.

import NeedletailMember
import NeedletailMessages
import NeedletailSimulator

/// Clients reuse lease IDs, so a lease is named by the index of its grant.
struct LeaseOracle {
  /// The long ones span many checkpoints.
  static let ttls: [Int64] = [1, 1, 1, 2, 3, 60]

  /// The virtual time before which each lease must not expire.
  var promised_ns: [UInt64: Int64] = [:]
  /// The remaining TTL with which a new leader restarts each lease, unless that is its whole TTL.
  var checkpoints: [UInt64: Int64] = [:]
  var lastCheckpointIndex: UInt64 = 0
  var revokedByClients: Set<UInt64> = []
  /// The long leases are revoked from then on.
  var end_ns = Int64.max
}

extension SimulatedCluster {
  // MARK: Promises

  /// Call before a client's command is first applied with success.
  func willChangeLease(_ command: ClusterCommand, at index: UInt64, sent_ns: Int64) {
    switch command.kind {
    case .grant(let lease, let ttl): promise(lease, grant: index, until_ns: sent_ns + ttl * 1_000_000_000)
    case .revoke(let lease): if let grant = oracle.leases[lease]?.grant { leases.revokedByClients.insert(grant) }
    default: break
    }
  }

  /// The TTL counts from when the request was sent. If the lease was replaced meanwhile, either may have been renewed.
  func renewed(_ request: SimulatedRequest, ttl: Int64) throws {
    guard ttl > 0, case (let lease, let grant?)? = request.renewal else { return }
    guard oracle.leases[lease]?.grant == grant else { return }
    promise(lease, grant: grant, until_ns: request.sent_ns + ttl * 1_000_000_000)
    try checkCheckpoint(of: lease, grant: grant)
  }

  private func promise(_ lease: Int64, grant: UInt64, until_ns: Int64) {
    guard until_ns > leases.promised_ns[grant] ?? 0 else { return }
    leases.promised_ns[grant] = until_ns
    guard hasWorkload, lease <= profile.leaseIDs, random.chance(perMille: 500) else { return }
    later(max(0, until_ns - now_ns - random.between(1...20_000_000))) { try $0.renewLate(lease) }
  }

  // MARK: Checks

  /// Call before a leader's revocation is first applied.
  func expired(_ lease: Int64) throws {
    faults[.leaseExpiry] += 1
    note("lease \(lease) expires")
    guard let grant = oracle.leases[lease]?.grant, let end_ns = leases.promised_ns[grant], now_ns < end_ns else {
      return
    }
    throw Violation("lease \(lease) expired \((end_ns - now_ns) / 1_000_000) ms before its acknowledged TTL")
  }

  func checkpointed(_ checkpoints: [LeaseCheckpoint], at index: UInt64) throws {
    guard index > leases.lastCheckpointIndex else { return }
    leases.lastCheckpointIndex = index
    for checkpoint in checkpoints {
      guard let grant = oracle.leases[checkpoint.id]?.grant else { continue }
      faults[checkpoint.remainingTTL > 0 ? .leaseCheckpoint : .checkpointUndone] += 1
      note("lease \(checkpoint.id) has a checkpoint of \(checkpoint.remainingTTL) s")
      leases.checkpoints[grant] = checkpoint.remainingTTL > 0 ? checkpoint.remainingTTL : nil
      try checkCheckpoint(of: checkpoint.id, grant: grant)
    }
  }

  /// A leader that was elected now would restart the lease with its checkpoint.
  private func checkCheckpoint(of lease: Int64, grant: UInt64) throws {
    guard let remaining = leases.checkpoints[grant], let end_ns = leases.promised_ns[grant],
      now_ns + remaining * 1_000_000_000 < end_ns
    else { return }
    throw Violation(
      "lease \(lease) has a checkpoint of \(remaining) s, and was promised \((end_ns - now_ns) / 1_000_000) ms more")
  }

  /// Call after each turn.
  func checkLeaseTable(_ member: SimulatedMember, _ process: SimulatedProcess) throws {
    guard profile.hasCheckpoints, !member.isTreeDamaged, !process.node.isInstalling,
      process.runner.core.appliedIndex == process.tree.applied.index
    else { return }
    for lease in 1...profile.leaseIDs {
      guard let known = process.runner.core.checkpoint(ofLease: lease) else { continue }
      let stored = try process.tree.reading { try process.tree.store.lease($0, lease)?.remaining }
      guard known != stored else { continue }
      throw Violation("\(member) would restart lease \(lease) with \(known) s, which its store does not have")
    }
  }

  // MARK: Requests

  /// Renews at the last moment. The followers' messages to the leader may be delayed just then.
  private func renewLate(_ lease: Int64) throws {
    guard phase != .quiet, let leader = leader(), let process = leader.process, let grant = oracle.leases[lease]?.grant
    else { return }
    let (term, isTimely) = (process.node.standing.term, now_ns < leases.promised_ns[grant] ?? 0)
    if isHostile, settings.faults == nil, random.chance(perMille: 500) {
      let until_ns = now_ns + random.between(0...Int64(options.election_ns) * 3 / 4)
      for member in members { network.stall(link(member, leader), until_ns: until_ns) }
    }
    let request = SimulatedRequest(renewing: lease)
    request.onResponse = { [unowned self, unowned process] response in
      guard case .success(let body) = response, try body.withUnsafeBytes({ try LeaseResponse($0).ttl }) == 0, isTimely,
        process.node.standing.term == term, !leases.revokedByClients.contains(grant)
      else { return }
      throw Violation("lease \(lease) expired while a timely renewal waited at the leader")
    }
    faults[.lateRenewal] += 1
    try send(request, to: leader)
  }

  /// Revokes the lease and grants its ID again, without waiting in between.
  func replace(_ lease: Int64, at endpoint: SimulatedMember? = nil) throws {
    guard lease <= profile.leaseIDs, let member = endpoint ?? pickMember(&random), member.isAwake else { return }
    faults[.leaseReplaced] += 1
    try sendUnattended(.revoke(lease: lease), to: member)
    // At the end, a short lease would expire and be replaced again.
    let ttl = phase == .quiet ? 60 : random.pick(LeaseOracle.ttls)
    if member.isAwake { try sendUnattended(.grant(lease: lease, ttl: ttl), to: member) }
  }

  private var clientLeases: [Int64] { (1...profile.leaseIDs).filter { oracle.leases[$0] != nil } }

  func replaceOverdueLease(at member: SimulatedMember) {
    guard random.chance(perMille: phase == .quiet ? 200 : 30) else { return }
    let overdue = clientLeases.first { oracle.leases[$0].flatMap { leases.promised_ns[$0.grant] } ?? .max < now_ns }
    if let overdue { later(0) { try $0.replace(overdue, at: member) } }
  }

  /// The leader has just proposed the checkpoints.
  func renewSometimes(during checkpoints: [LeaseCheckpoint], at member: SimulatedMember) {
    let shortened = checkpoints.filter { $0.remainingTTL > 0 && $0.remainingTTL < oracle.leases[$0.id]?.ttl ?? 0 }
    guard now_ns < leases.end_ns, !shortened.isEmpty, random.chance(perMille: 150) else { return }
    later(0) { try $0.renew(shortened.map(\.id), at: member) }
  }

  /// Sends the renewals at once. The last is of a lease that does not exist, and so waits for nothing.
  private func renew(_ ids: [Int64], at member: SimulatedMember) throws {
    for lease in ids + [99] where member.isAwake { try send(SimulatedRequest(renewing: lease), to: member) }
  }

  /// Call every 100 ms. Renews the long leases or replaces a lease, and revokes the long ones at the end.
  func exerciseLeases() throws {
    guard hasWorkload, let member = pickMember(&random), member.isAwake else { return }
    // A checkpoint is rounded up to seconds, so it shortens a lease only after a second without an election.
    if phase == .quiet { leases.end_ns = min(leases.end_ns, now_ns + (profile.hasCheckpoints ? 1_000_000_000 : 0)) }
    let long = clientLeases.filter { oracle.leases[$0]?.ttl ?? 0 > 1 }
    if now_ns >= leases.end_ns {
      for lease in long where member.isAwake { try sendUnattended(.revoke(lease: lease), to: member) }
    } else if phase != .quiet, let lease = clientLeases.randomElement(using: &random), random.chance(perMille: 60) {
      later(random.between(0...100_000_000)) { try $0.replace(lease) }
    } else if !long.isEmpty, random.chance(perMille: 50) {
      try renew(long, at: member)
    }
  }
}
