// The order in which the results of a commit or an install are published.
//
// Permissions are published before the data that they protect. Everything else follows the data, and precedes the responses: a
// client that has a response sees its effect everywhere.
import NeedletailMVCC

/// One thread uses it at a time: the owner of the applier.
package final class CommitPublisher {
  package let applier: Applier
  private let status: NodeStatus
  private let inbox: MemberInbox
  private let quota: Quota
  private let log: (LogRecord) -> Void
  @exclusivity(unchecked) private var excess: QuotaExcess
  @exclusivity(unchecked) private var postedExcess: UInt64 = 0

  package init(_ applier: Applier, _ inbox: MemberInbox, _ quota: Quota, log: @escaping (LogRecord) -> Void) {
    (self.applier, status, self.inbox, self.quota, self.log) = (applier, inbox.status, inbox, quota, log)
    excess = QuotaExcess(quotaBytes: quota.bytes)
    applier.publishUsers = { [status] in status.users.show($0) }
  }

  /// `part` holds the entries of the commit.
  package func publish(_ commit: AppliedCommit, of part: ProposalList) throws(MVCCError) {
    var report = ApplyReport(index: part.lastIndex, term: part.lastTerm, revision: commit.revisions.through)
    status.appliedTerms.record(report.term, since: report.revision)
    if let consequences = commit.consequences { publishBeforeIndex(consequences, &report) }
    status.applied.store(part.lastIndex, ordering: .releasing)
    status.addPending(count: -part.count, bytes: -part.byteCount)
    let hasChangedAlarms = commit.consequences?.hasChangedAlarms ?? false
    if hasChangedAlarms { try publishAlarms() }
    excess.committed(growthIndex: commit.growthIndex, hasChangedAlarms: hasChangedAlarms)
    publishUsage(releasing: part.claims)
    if inbox.reports.post(report) { inbox.wake() }
  }

  /// A read that has waited for the commit's index may need its tokens and members.
  @inline(never) private func publishBeforeIndex(_ commit: AppliedCommit.Consequences, _ report: inout ApplyReport) {
    if !commit.logins.isEmpty { status.tokens.add(commit.logins) }
    if commit.hasChangedMembers || !commit.memberChanges.isEmpty {
      status.members.show(applier.members)
      report.changes.append(.members(applier.members, changes: commit.memberChanges.compactMap(\.change)))
    }
    if commit.hasCompacted { status.isRemoving.store(true, ordering: .releasing) }
    if !commit.leaseEvents.isEmpty { report.changes.append(.leases(commit.leaseEvents)) }
    if commit.hasChangedUsers {
      let table = status.users.table
      report.changes.append(.auth(isEnabled: table.isEnabled))
      let (isEnabled, revision) = ("\(table.isEnabled)", table.revision)
      log(LogRecord(.info, "users or roles have changed", ["auth-enabled": isEnabled, "auth-revision": revision]))
    }
  }

  /// Call after each step of removal, and when a removal is abandoned.
  package func publishRemoval(isFinished: Bool) {
    status.isRemoving.store(!isFinished, ordering: .releasing)
    publishUsage()
  }

  /// Call after a step of removal that has found no space.
  package func requestSpace() { inbox.requestSpace() }

  @inline(__always) private func publishUsage(releasing claims: Claim = Claim()) {
    let (used, isRemoving) = (applier.bytesInUse, status.isRemoving.load(ordering: .relaxed))
    quota.settle(claims, used: used)
    let index = excess.update(bytesInUse: used, isRemoving: isRemoving, hasAlarm: !status.alarms.kinds.isEmpty)
    guard index != postedExcess else { return }
    postedExcess = index
    inbox.reports.post(excessIndex: index)
    inbox.wake()
  }

  private func publishAlarms() throws(MVCCError) {
    let (before, now) = (status.alarms.list, try applier.alarms())
    status.alarms.show(now)
    for alarm in before + now where before.contains(alarm) != now.contains(alarm) {
      let message = now.contains(alarm) ? "alarm raised" : "alarm disarmed"
      log(LogRecord(.warning, message, ["alarm": alarm.kind.name, "member": hex(alarm.member)]))
    }
  }

  // MARK: Replicas

  /// Reports a commit to a replica's core. Call after its events are posted, because the core then responds to writes.
  package func reportToReplica() throws(MVCCError) {
    let position = try applier.replicaPosition()
    status.committed.store(position.applied, ordering: .releasing)
    inbox.report(.applied(position))
  }

  /// Reports that the store has rejected `part`.
  package func reportDivergence(_ part: ProposalList, why: String) {
    status.addPending(count: -part.count, bytes: -part.byteCount)
    inbox.report(.diverged(why: why))
  }

  // MARK: Installs

  /// Replaces the store while reads continue. If it throws, nothing has changed. The caller then takes a checkpoint, and calls
  /// `finishInstall` in either case.
  package func install(_ copy: StoreCopy) throws {
    let show = applier.publishUsers
    defer { applier.publishUsers = show }
    applier.publishUsers = { [users = status.users] table in
      if table != users.table { users.isProvisional.store(true, ordering: .sequentiallyConsistent) }
      show(table)
    }
    try applier.install(copy)
  }

  /// Call after a successful `install`. Returns the store's revision.
  package func publishInstall() throws(MVCCError) -> UInt64 {
    let (applied, revision) = (try applier.applied(), try applier.revision())
    let index = applied.index
    status.appliedTerms.record(applied.term, since: revision)
    status.members.show(applier.members)
    status.committed.store(index, ordering: .releasing)
    status.applied.store(index, ordering: .releasing)
    status.isRemoving.store(true, ordering: .releasing)
    try publishAlarms()
    excess.installed()
    publishUsage()
    if status.replica == nil { log(LogRecord(.info, "applied snapshot", ["index": index, "revision": revision])) }
    return revision
  }

  /// Reports the end of the install to the core. If the store was replaced, it must be durable by now, because the log
  /// will continue after its last entry.
  package func finishInstall(succeeded: Bool = true) throws(MVCCError) {
    guard status.replica == nil else {
      return inbox.report(.installed(succeeded ? try applier.replicaPosition() : nil))
    }
    status.users.isProvisional.store(false, ordering: .releasing)
    inbox.deliver(.installed(try applier.summary()))
  }
}
