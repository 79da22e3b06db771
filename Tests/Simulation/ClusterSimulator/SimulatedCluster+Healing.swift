// The end of a run. The faults end, and the cluster must serve again without help (L1). Then the clients stop, and nothing may be
// left over (R1).

import NeedletailMember
import NeedletailRaft
import NeedletailSimulator

extension SimulatedCluster {
  /// Ends all faults, and checks L1 and R1. False if the survivors need --force-new-cluster: see `isStranded`.
  func heal() throws -> Bool {
    note("all faults end")
    (phase, aims) = (.healing, [])
    network.heal()
    for member in members { try repair(member) }
    let (goals, committed) = (clients.map { $0.responseCount + 3 }, oracle.applied)
    // Pauses, restarts and slow writes that have begun end within half a second.
    let elections_ns = 20 * Int64(options.election_ns)
    guard try run(until: now_ns + 500_000_000 + elections_ns, { unhealed(goals, committed) }) else { return false }
    note("the clients stop")
    phase = .quiet
    // Long leases are revoked after a second, the others expire, and a rejected expiry is repeated after 3 s.
    // Before that, a request that is still in flight may remove the leader.
    return try run(until: now_ns + elections_ns + 6_000_000_000, leftover)
  }

  func repair(_ member: SimulatedMember) throws {
    setClock(of: member, perMille: 1000)
    (member.disk_ns, member.diskStalledUntil_ns) = (100_000...1_000_000, 0)
    if let process = member.process { (process.losesPowerInWrite, process.effectsLeft) = (false, .max) }
    // Keep the faults that have already fired: they may not have ended their process yet.
    member.log.faults = member.log.faults.filter { $0.key <= member.log.operations }
    member.pages.faults = [:]
    makeRoom(member)
  }

  /// Runs until `complaint` is nil. A snapshot transfer, with its backoff, extends the deadline once. False if the survivors are stranded.
  private func run(until deadline_ns: Int64, _ complaint: () -> String?) throws -> Bool {
    let installs = faults[.snapshotInstalled] + faults[.treeReplaced] + faults[.memberReplaced]
    var (deadline_ns, isExtended) = (deadline_ns, false)
    while let why = complaint() {
      if now_ns >= deadline_ns {
        guard !isStranded else {
          faults[.stranded] += 1
          return false
        }
        let hasMoved = installs < faults[.snapshotInstalled] + faults[.treeReplaced] + faults[.memberReplaced]
        guard !isExtended, hasMoved || needsTransfer else { throw Violation("after the faults ended, \(why)") }
        (deadline_ns, isExtended) = (now_ns + 10_000_000_000, true)
      }
      let next_ns = now_ns + 10_000_000
      while now_ns < next_ns { try step() }
    }
    return true
  }

  private var present: [SimulatedMember] { invariants.membership.everybody.map(member) }

  private var needsTransfer: Bool {
    present.contains { member in
      guard member.condition == .sound, let progress = member.process?.node.raft.progress else { return true }
      return [.joining, .rescuing].contains(member.process?.status.state)
        || progress.ids.contains { progress[$0]?.state == .snapshot }
    }
  }

  /// Whether a voter has missed the commit of a removal, and still needs a quorum that has left. As in etcd, it needs
  /// --force-new-cluster.
  private var isStranded: Bool {
    let state = invariants.membership
    guard leader() == nil else { return false }
    return present.compactMap(\.process).map(\.status.members.table.config).contains { known in
      known != state && !known.voters.isEmpty && !known.hasQuorum(state.everybody.contains)
    }
  }

  // MARK: Conditions

  var unprovenVoters: [SimulatedMember] {
    invariants.membership.voters.map(member).filter { $0.hasServed != (true, true) }
  }

  /// Why the cluster has not healed yet, or nil. `committed` is an entry from before the faults ended: clients keep
  /// writing, and a learner may be slower than they are.
  private func unhealed(_ goals: [Int], _ committed: UInt64) -> String? {
    guard leader() != nil else { return "no member leads" }
    if let lagging = present.first(where: { $0.process?.tree.applied.index ?? 0 < committed || $0.condition != .sound })
    {
      return "\(lagging) has not caught up"
    }
    if let waiting = present.first(where: { $0.process?.status.state.isCatchingUp == true }) {
      return "\(waiting) does not serve"
    }
    if let watcher = watchers.indices.first(where: { watchers[$0].position + 20 <= reachableRevision(ofWatcher: $0) }) {
      return "watcher \(watcher) has not caught up on \(attachedMember(watcher)?.description ?? "any member")"
    }
    guard !activeClients.isEmpty else { return nil }
    if let voter = unprovenVoters.first {
      return "\(voter) serves no \(voter.hasServed.write ? "linearizable reads" : "writes")"
    }
    return activeClients.first { clients[$0].responseCount < goals[$0] }.map { "client \($0) gets no responses" }
  }

  /// A watcher cannot overtake a slow learner.
  private func reachableRevision(ofWatcher number: Int) -> Int64 {
    guard let process = attachedMember(number)?.process, process.state == .learner else { return oracle.revision }
    return process.tree.revisions.revision
  }

  private func leftover() -> String? {
    guard oracle.leaseCount == 0 else { return "abandoned leases do not expire" }
    let everybody = invariants.membership.everybody
    for member in members {
      guard let process = member.process else { continue }
      if everybody.contains(member.id) {
        guard process.tree.applied.index >= oracle.applied else { return "\(member) has not caught up" }
        if let leftover = process.leftover { return "\(member) still has \(leftover)" }
      } else if knowsDisk(ofOneOf: everybody, member, process), !hasOtherHistory(member, than: everybody) {
        return "the removed member \(member) keeps running"
      }
    }
    return nil
  }

  /// Whether the member's history ID differs from those of all `ids`. A member that crashes just after it has removed
  /// its last peer begins a new history (`HistoryRecord.isOutdated`).
  private func hasOtherHistory(_ member: SimulatedMember, than ids: [NodeID]) -> Bool {
    guard let own = member.directory?.history?.id, own != 0 else { return false }
    return members.filter { ids.contains($0.id) }.allSatisfy { ![0, own].contains($0.directory?.history?.id ?? 0) }
  }

  /// Whether the member knows the disk ID of one of `ids`. Only then does it exit when a single peer reports its
  /// removal.
  private func knowsDisk(ofOneOf ids: [NodeID], _ member: SimulatedMember, _ process: SimulatedProcess) -> Bool {
    let records = process.status.members.table.records
    return (records.isEmpty ? member.directory?.history?.members ?? [] : records).contains {
      $0.diskID != 0 && ids.contains($0.member.id)
    }
  }

  /// Throws if a simulated device has recorded a violation.
  func checkDisks() throws {
    for member in members {
      if member.log.sawChangedBuffer { throw Violation("\(member) changed a buffer while it was written") }
      if let violation = member.pages.violations.first { throw Violation("\(member)'s tree: \(violation)") }
    }
  }
}
