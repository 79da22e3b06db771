// What the server says of itself, whichever frontend is asked.
import NeedletailMVCC
import NeedletailMessages

extension Calls {
  mutating func status() -> StatusResponse {
    let node = server.status
    let identity = server.store.identity
    var answer = StatusResponse()
    answer.header = ResponseHeader(
      clusterID: identity.clusterID, memberID: identity.memberID,
      revision: Int64(clamping: view().word(StoreWord.revision)), raftTerm: node.term.load(ordering: .relaxed))
    answer.version = Version.compatible
    answer.dbSize = Int64(clamping: context.figures.sizes.fileBytes)
    // JSON leaves out what is 0. Programs made for etcd, which never has 0 in these three, expect them.
    answer.dbSizeInUse = max(4096, Int64(clamping: context.figures.sizes.liveBytes))
    answer.leader =
      node.reads.isOpen.load(ordering: .relaxed) ? identity.memberID : node.leader.load(ordering: .relaxed)
    answer.isLearner = node.isLearner.load(ordering: .relaxed)
    answer.raftIndex = max(1, node.committed.load(ordering: .relaxed))
    answer.raftTerm = node.term.load(ordering: .relaxed)
    answer.raftAppliedIndex = max(1, node.applied.load(ordering: .relaxed))
    answer.storageVersion = Version.cluster
    answer.dbSizeQuota = Int64(clamping: server.quota.bytes ?? 0)
    if let illness = illness(excludingLeader: true) { answer.errors = [illness] }
    if answer.leader == 0 { answer.errors.append(StatusError.noLeader.message) }
    answer.errors += node.alarms.list.map { AlarmMember($0).description }
    return answer
  }

  /// Why this server can't do all of its work now; nil while it can.
  func illness(excludingNoSpace: Bool = false, excludingLeader: Bool = false) -> String? {
    if let failure = context.latch.failure { return failure }
    let node = server.status
    if node.isStopping.load(ordering: .relaxed) { return "etcdserver: server stopped" }
    if let damage = node.scrub.illness { return damage }
    // Without a leader nothing can be written, nor read as it is now.
    if !excludingLeader, asksFirst, node.leader.load(ordering: .relaxed) == 0 { return "RAFT NO LEADER" }
    if !excludingLeader, state.isCatchingUp { return StatusError.catchingUp.message }
    let isFull = node.isLogFull.load(ordering: .relaxed) || node.isApplyStalled.load(ordering: .relaxed)
    return isFull && !excludingNoSpace ? "NOSPACE: no space left on the data directory's disk" : nil
  }
}
