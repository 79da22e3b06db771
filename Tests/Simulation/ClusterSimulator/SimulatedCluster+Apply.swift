// The apply and checkpoint threads of a process, and the checks of every entry that it applies.

import NeedletailBackend
import NeedletailMVCC
import NeedletailMember
import NeedletailMessages
import NeedletailRaft
import NeedletailServices
import NeedletailSimulator

extension SimulatedCluster {
  /// The number of bytes by which a member may exceed the largest quota.
  private static let quotaSlack: UInt64 = 25_000

  func applySoon(_ member: SimulatedMember, _ process: SimulatedProcess) {
    guard !process.isApplying else { return }
    process.isApplying = true
    // Occasionally the apply thread lags far behind.
    let isSlow =
      hasRandomFaults && random.chance(perMille: 50) || process.status.isApplyStalled.load(ordering: .relaxed)
    schedule(.apply, member, after: random.between(0...(isSlow ? 100_000_000 : 2_000_000)))
  }

  func runApplyThread(_ member: SimulatedMember, _ process: SimulatedProcess) throws {
    process.isApplying = false
    if !process.apply.waiting.isEmpty {
      _ = try applyNext(member, process)
    } else if process.transfers.isInstalling {
      try install(member, process)
    }
    guard member.process === process, !process.apply.waiting.isEmpty || process.transfers.isInstalling else { return }
    applySoon(member, process)
  }

  /// Takes the entries of `StorageEffect.apply`.
  func hand(_ list: ProposalList, mayBlock: Bool, _ member: SimulatedMember, _ process: SimulatedProcess) {
    process.appliesInline = ApplyRunner.appliesInline(list, mayBlock: mayBlock) {
      !process.isApplying && !process.transfers.isInstalling && !process.status.isRemoving.load(ordering: .relaxed)
    }
    process.apply.add(list)
    if !process.appliesInline { applySoon(member, process) }
  }

  func applyInline(_ member: SimulatedMember, _ process: SimulatedProcess) throws {
    faults[.appliedInline] += 1
    _ = try applyNext(member, process, within: ApplyRunner.Limits())
    if !process.apply.waiting.isEmpty { applySoon(member, process) }
  }

  /// Applies some of the waiting entries in one commit. Returns false if the disk is full.
  func applyNext(_ member: SimulatedMember, _ process: SimulatedProcess, within limits: ApplyRunner.Limits? = nil)
    throws
    -> Bool
  {
    let (host, before) = (
      SimulatedApplyHost(cluster: self, member: member, process: process), process.tree.applied.index
    )
    try noteWaitingLocks(process)
    guard let run = try AppliedRun(process.apply, within: limits ?? chooseLimits(process), on: host) else {
      RequestTimeout(process.status, sink: process.signals)
        .rejectExpired(in: process.apply.waiting, now_ns: process.signals.now_ns)
      return false
    }
    guard run.entries.first?.index == before + 1 else {
      throw Violation("\(member) applies \(run.entries.first?.index ?? 0) after \(before)")
    }
    try validate(run, member)
    try process.apply.finish(
      run.commit, on: SimulatedApplyHost(cluster: self, member: member, process: process, run: run))
    if process.tree.applied.index > process.status.checkpointed.load(ordering: .relaxed) + 60 {
      checkpointSoon(member, process)
    }
    if random.chance(perMille: 200) { _ = try process.apply.removeCompacted(rowsMax: 1 + random.below(20)) }
    try checkQuota(member, process)
    // Injected corruption is for the member to find.
    if !member.isTreeDamaged { try process.tree.check() }
    return true
  }

  /// The server's limits are too large to be reached here.
  private func chooseLimits(_ process: SimulatedProcess) -> ApplyRunner.Limits {
    var limits = ApplyRunner.Limits()
    guard random.chance(perMille: 200) else { return limits }
    limits.entries = 1 + random.below(process.apply.waiting.count)
    limits.commandBytes = 100 << random.below(10)
    limits.responseBytes = 100 << random.below(10)
    return limits
  }

  // MARK: Checkpoints

  func checkpointSoon(_ member: SimulatedMember, _ process: SimulatedProcess) {
    guard !process.isCheckpointing else { return }
    process.isCheckpointing = true
    schedule(.checkpoint, member, after: random.between(member.disk_ns))
  }

  /// False if the disk is full.
  @discardableResult
  func checkpoint(_ member: SimulatedMember, _ process: SimulatedProcess) throws -> Bool {
    process.isCheckpointing = false
    do { try process.tree.database.checkpoint() } catch {
      guard case .noSpace = error else { throw error }
      return false
    }
    member.promise.applied = process.tree.applied.index
    process.status.checkpointed.store(member.promise.applied, ordering: .releasing)
    process.inbox.wake()
    return true
  }

  // MARK: Checks

  /// Compares the results with those of other members, and with the model.
  func validate(_ run: AppliedRun, _ member: SimulatedMember) throws {
    if let lineage = member.lineage { return try checkCommitted(run, at: member, of: lineage) }
    for entry in run.entries where try invariants.check(committed: entry, at: member.id) {
      try invariants.check(holders: { [self] in mayHold($0, entry) }, of: entry)
    }
    if let index = run.changeIndex { try membersChanged(run.members, at: index, member) }
    // The only voter's learners can apply an entry before it does, and they acknowledge no write.
    let mayBeEarly = run.members.config.voters.count == 1 && run.members.config.voters != [member.id]
    if let last = run.entries.last, last.index > acknowledgedIndex {
      acknowledgedIndex = last.index
      // A term begins with an empty entry.
      if run.entries.contains(where: \.data.isEmpty) { readEverywhere() }
    }
    for outcome in run.outcomes {
      let (entry, response) = (outcome.entry, Response(status: outcome.status, body: outcome.body))
      switch AppliedRun.Subject(entry) {
      case .request(let number):
        try validate(requests[number], entry, response, member, mayBeEarly: mayBeEarly)
      case .checkpoint(let checkpoints): if response.error == nil { try checkpointed(checkpoints, at: entry.index) }
      case .expiry(_, isAnonymous: true) where auth.state(at: entry.index).isEnabled:
        guard response.error != nil else { throw Violation("the anonymous entry \(entry.index) was accepted") }
      case .expiry(let lease, _):
        if entry.index > oracle.applied, response.error == nil { try expired(lease) }
        try validate(ClusterCommand(id: 0, kind: .revoke(lease: lease)), entry, response, member)
      case .noSpace(let raiser):
        if entry.index > oracle.applied { faults[.quotaPassed] += 1 }
        try validate(ClusterCommand(id: 0, kind: .raiseNoSpace(member: raiser)), entry, response, member)
      case .other: break
      }
    }
  }

  private func validate(
    _ request: SimulatedRequest, _ entry: Entry, _ response: Response, _ member: SimulatedMember, mayBeEarly: Bool
  ) throws {
    guard let command = request.command else { throw Violation("request \(request.number) is not a write") }
    let isFirst = !request.isApplied
    try invariants.check(command: request.number, at: entry.index)
    try request.checkApplied(inTerm: entry.term)
    if isFirst, request.isUnattended { try beginInHistory(command, response) }
    if isFirst, response.error == nil { willChangeLease(command, at: entry.index, sent_ns: request.sent_ns) }
    try validate(command, entry, response, member)
    try history.applied(command.id, response, now_ns, mayBeEarly: mayBeEarly)
  }

  /// A history has no words for the transactions of locks, so it gets the change that they make.
  private func beginInHistory(_ command: ClusterCommand, _ response: Response) throws {
    guard case .recipe(let transaction) = command.kind else {
      return history.begin(command, now_ns) { try ClientRequest.command(command).words(for: $0).words }
    }
    guard response.error == nil, var change = oracle.resolve(transaction)?.change else { return }
    let isCleanup = change.kind == .delete(end: [])
    if isCleanup, let created = oracle.createRevision(of: change.key, at: oracle.revision) {
      faults[.lockCleanup] += 1
      try locks.cleanUp(created)
    }
    change.id = command.id
    let words = ":type :ok, :revision \(oracle.revision + 1)" + (isCleanup ? ", :deleted 1" : "")
    history.begin(change, now_ns) { _ in words }
  }

  private func validate(_ command: ClusterCommand, _ entry: Entry, _ response: Response, _ member: SimulatedMember)
    throws
  {
    var digest = TraceHash()
    // Hash the formatted response rather than its bytes, because the header contains the member ID.
    digest.add(try response.error?.message ?? ClientRequest.command(command).words(for: response).words)
    hash.add(digest.value)
    try invariants.check(outcome: digest.value, of: entry.index, at: member.id)
    guard case .auth(let change) = command.kind else {
      return try oracle.apply(command, at: entry.index, response: response)
    }
    if response.error == nil { auth.apply(change, at: entry.index) }
  }

  /// Checks that the store exceeds the largest quota by at most `quotaSlack`. Deletions and the clients of other
  /// members can add only a little to a full store.
  private func checkQuota(_ member: SimulatedMember, _ process: SimulatedProcess) throws {
    let applier = process.apply.applier
    guard let quota = UInt64(exactly: profile.quotaBytes), applier.bytesInUse > quota + Self.quotaSlack else { return }
    // Remove compacted rows and check again. Other members may have removed them sooner, and accepted writes with the
    // freed quota.
    guard try process.apply.removeCompacted(rowsMax: 1 << 20), applier.bytesInUse > quota + Self.quotaSlack else {
      return
    }
    throw Violation("\(member) has \(applier.bytesInUse) bytes in use, with a quota of \(quota)")
  }

  /// Whether the member may have the entry on disk. True if it is down or has lost its log.
  private func mayHold(_ id: NodeID, _ entry: Entry) -> Bool {
    guard let entries = member(id).process?.node.entries, !member(id).isLogDamaged else { return true }
    return entry.index < entries.firstIndex || (try? entries.term(at: entry.index)) == entry.term
  }
}

private struct SimulatedApplyHost: ApplyHost {
  let cluster: SimulatedCluster
  let member: SimulatedMember
  let process: SimulatedProcess
  var run: AppliedRun?

  func requestCheckpoint() { cluster.checkpointSoon(member, process) }

  func didPublish(_ commit: AppliedCommit) { cluster.requestProgress(at: member, process) }

  func respond(_ responses: [Applier.Response], after commit: AppliedCommit) {
    if cluster.random.chance(perMille: 700) { process.hub.takeTurn() }
    if process.recipes != nil { cluster.wakeRecipes(member, process) }
    for response in responses {
      guard let client = run?.client(of: response) else { continue }
      process.signals.reply(to: client, status: response.status, body: response.body)
    }
  }
}
