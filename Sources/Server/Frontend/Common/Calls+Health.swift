// The member's status and health, shared by all frontends.
import NeedletailMVCC
import NeedletailMessages
import NeedletailServices

extension Calls {
  mutating func status() -> StatusResponse {
    let node = server.status
    let identity = server.store.identity
    var response = StatusResponse()
    response.header = node.header(of: view(), identity)
    response.version = Version.compatible
    response.dbSize = Int64(clamping: context.figures.sizes.fileBytes)
    // Never report 0 for this field or the two Raft indexes. JSON omits zero values, and etcd's clients expect these
    // fields because etcd never reports 0 for them.
    response.dbSizeInUse = max(4096, Int64(clamping: context.figures.sizes.liveBytes))
    response.leader =
      node.isSoleVoter.load(ordering: .relaxed) ? identity.memberID : node.leader.load(ordering: .relaxed)
    response.isLearner = node.isLearner.load(ordering: .relaxed)
    response.raftIndex = max(1, node.committed.load(ordering: .relaxed))
    response.raftTerm = node.term.load(ordering: .relaxed)
    response.raftAppliedIndex = max(1, node.applied.load(ordering: .relaxed))
    response.storageVersion = Version.cluster
    response.dbSizeQuota = Int64(clamping: server.quota.bytes ?? 0)
    if let healthProblem = healthProblem(excludingLeader: true) { response.errors = [healthProblem] }
    if state.isCatchingUp { response.errors.append(StatusError.catchingUp.message) }
    if response.leader == 0 { response.errors.append(StatusError.noLeader.message) }
    response.errors += node.alarms.list.map { AlarmMember($0).description }
    return response
  }

  /// Why the member is unhealthy; nil if it is healthy.
  func healthProblem(excludingNoSpace: Bool = false, excludingLeader: Bool = false) -> String? {
    if let failure = context.latch.failure { return failure }
    let node = server.status
    if node.isStopping.load(ordering: .relaxed) { return "etcdserver: server stopped" }
    if let damage = node.corruption { return damage }
    // Without a leader, neither writes nor linearizable reads can be served.
    if !excludingLeader, !node.isSoleVoter.load(ordering: .relaxed), node.leader.load(ordering: .relaxed) == 0 {
      return "RAFT NO LEADER"
    }
    if !excludingLeader, state.isCatchingUp { return StatusError.catchingUp.message }
    let isFull = node.isLogFull.load(ordering: .relaxed) || node.isApplyStalled.load(ordering: .relaxed)
    return isFull && !excludingNoSpace ? "NOSPACE: no space left on the data directory's disk" : nil
  }
}
