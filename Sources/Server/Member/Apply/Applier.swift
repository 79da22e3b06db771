// The member's state machine. It applies a list of committed entries to the database in one commit, and produces
// responses and change notifications. It uses no thread, socket or clock, so the apply thread, WAL replay and the
// cluster simulator all get the same results.
import NeedletailBackend
import NeedletailSystem
import NeedletailMVCC
import NeedletailMessages
import NeedletailRaft

/// Owned by one thread at a time: recovery first, then the apply thread. A commit's responses are held until it is
/// published. A discarded commit produces no responses.
package final class Applier {
  private let store: Store
  let writer: StoreWriter
  let isReplica: Bool
  // Only one thread at a time uses these fields, so run-time exclusivity checks are disabled.

  /// The responses of the current commit: their concatenated bodies, and their reply addresses.
  @exclusivity(unchecked) private var responses = OutBuffer()
  @exclusivity(unchecked) private var replies: [Reply] = []
  /// One for each command of the commit, for the metrics.
  @exclusivity(unchecked) private var outcomes: [(operation: AppliedOperation?, succeeded: Bool)] = []
  /// Bytes applied since the last call of `takeAppliedBytes`.
  @exclusivity(unchecked) private var appliedBytes = 0
  /// The index of the entry that made the last commit fail, or 0.
  @exclusivity(unchecked) package private(set) var failedIndex: UInt64 = 0

  /// Once a replica's store has diverged, it accepts no entry until a base copy is installed.
  private var divergence: Divergence?

  private struct Reply {
    var address: ReplyAddress
    var status: UInt32
    var offset: Int
    var count: Int
    var physicalRevision: UInt64?
  }

  /// If `status` is 0, `body` is the response message. Otherwise it is the error text. The bytes are valid until the
  /// next commit.
  package struct Response {
    package var address: ReplyAddress
    package var status: UInt32
    package var body: UnsafeRawBufferPointer
    /// Set for a physical compaction: the response is due once all compacted rows below this revision are removed.
    package var physicalRevision: UInt64?
  }

  /// The members as of the last commit.
  @exclusivity(unchecked) package private(set) var members: MemberTable
  /// The members before the current commit. Set only if the commit contains a command that concerns them.
  @exclusivity(unchecked) private var membersBefore: MemberTable?
  /// Users and roles as of the last commit. Loaded on first use.
  @exclusivity(unchecked) private var knownUsers: UserTable?
  /// The permission cache that authorizes each command. Nil while authentication is disabled.
  @exclusivity(unchecked) private var rights: PermissionCache?
  /// Users and roles before the current commit. Set only if the commit has changed them.
  @exclusivity(unchecked) private var usersBefore: UserTable?
  /// Receives changed users and roles before their commit is published, so new data is never read under old
  /// permissions.
  package var publishUsers: (UserTable) -> Void = { _ in }
  /// Captures each commit's changes while there are watchers.
  package var capture: EventCapture? {
    get { writer.capture }
    _modify { yield &writer.capture }
  }

  package var isCapturing: Bool { writer.isCapturing }

  /// Replaces the member table outside the log. The caller has already written `table` to the database.
  package func replace(_ table: MemberTable) { members = table }

  package init(_ store: Store, _ members: MemberTable = MemberTable()) {
    self.store = store
    self.members = members
    (writer, isReplica) = (StoreWriter(store), store.isReplica)
  }

  deinit { responses.free() }

  /// Applies the list's entries in order in one commit, and publishes it. Throws only fatal errors and
  /// `DatabaseError.noSpace`, which may be temporary. After an error, no entry of the list is applied.
  ///
  /// Applies at least one entry, and stops once the responses reach `responseBytesMax` bytes, because all are held until
  /// the commit is published. `also` edits the caller's own trees in the same commit.
  @discardableResult
  package func commit(
    _ list: ProposalList, responseBytesMax: Int = .max, also: ((WriteBatch) throws(DatabaseError) -> Void)? = nil
  ) throws(MVCCError) -> AppliedCommit {
    if responses.capacity > StoreWriter.keptBytes { responses.free() } else { responses.removeAll() }
    replies.removeAll(keepingCapacity: true)
    outcomes.removeAll(keepingCapacity: true)
    failedIndex = 0
    var result = AppliedCommit()
    var byteCount = 0
    if case .none = knownUsers { _ = try users() }
    var isPublished = false
    defer { endCommit(isPublished: isPublished) }
    do {
      try store.database.write { batch in
        try writer.begin(batch)
        result.revisions.after = batch.word(StoreWord.revision)
        var next = list.first
        var last: (index: UInt64, term: UInt64) = (0, 0)
        var (count, requested) = (0, 0)
        while let entry = next, count == 0 || responses.count < responseBytesMax {
          if _slowPath(batch.isCold), count >= requested { requested = count + request(from: entry, batch) }
          if count >= requested, count % Applier.expectedMax == 0, entry.pointee.next != nil {
            expect(from: entry, batch)
          }
          if !mutant(.refusalEndsCommit) || !wasRejected { try apply(entry, batch, &result) }
          try batch.spillIfNeeded()
          last = (entry.pointee.index, entry.pointee.term)
          count += 1
          byteCount += entry.pointee.byteCount
          next = entry.pointee.next
        }
        result.count = count
        if let membersBefore, members != membersBefore {
          result.addConsequences().hasChangedMembers = true
          try members.save(batch, replacing: membersBefore)
        }
        try also?(batch)
        if case .some = usersBefore, let knownUsers {
          result.addConsequences().hasChangedUsers = true
          publishUsers(knownUsers)
        }
        if list.count > 0 { writer.finish(batch, appliedIndex: last.index, appliedTerm: last.term) }
      }
    } catch {
      throw MVCCError(error, context: "applying")
    }
    isPublished = true
    result.revisions.through = writer.totals().revision
    if writer.hasV2Events { result.addConsequences().v2Events = writer.v2Events }
    appliedBytes += byteCount
    return result
  }

  /// Adds the last commit to the metrics. Commands are not timed individually: each gets an equal share of `took_ns`.
  package func recordCommit(took_ns: UInt64, in status: NodeStatus) {
    status.commits.record(took_ns, times: 1)
    status.appliedOperations.add(writer.totals().counts)
    let share_ns = took_ns / UInt64(max(outcomes.count, 1))
    for i in outcomes.indices {
      guard let operation = outcomes[i].operation else { continue }
      status.applies[operation, succeeded: outcomes[i].succeeded].record(share_ns, times: 1)
    }
  }

  private func noteFailure() { if let last = outcomes.indices.last { outcomes[last].succeeded = false } }

  private func endCommit(isPublished: Bool) {
    if case .some = membersBefore, let before = membersBefore.take(), !isPublished { members = before }
    guard let usersBefore else { return }
    if !isPublished { know(usersBefore) }
    self.usersBefore = nil
  }

  /// Replaces the store with another member's, in one commit. If it throws, nothing has changed.
  package func install(_ copy: StoreCopy) throws {
    let (before, diskID) = (try users(), members.diskID)
    var isPublished = false
    defer { if !isPublished { publishUsers(before) } }
    let (newMembers, newUsers) = try store.database.write { batch in
      let members = try copy.write(to: batch, of: store, diskID: diskID)
      let users = try UserTable(try batch.tree(named: UserTable.treeName).map(batch.view))
      store.pageCounts.willInstall(appliedIndex: batch.word(StoreWord.appliedIndex))
      publishUsers(users)
      return (members, users)
    }
    isPublished = true
    members = newMembers
    know(newUsers)
    writer.restartRemoval()
  }

  /// Replaces a replica's store with a base copy, in one commit. If it throws, nothing has changed.
  package func install(baseCopyAt base: UInt64, nextPage: () throws -> [UInt8]?) throws {
    try store.database.write { batch in
      try writer.installBaseCopy(batch, at: base, nextPage: nextPage)
      store.pageCounts.willInstall(appliedIndex: base)
    }
    divergence = nil
    writer.restartRemoval()
  }

  @inline(never) private func replicate(
    _ entry: UnsafeMutablePointer<Proposal>, _ batch: WriteBatch, _ result: inout AppliedCommit
  ) throws(MVCCError) {
    do {
      if let divergence { throw divergence }
      if try ReplicaEntry.apply(entry.bytes, writer, batch) == .compaction {
        result.addConsequences().hasCompacted = true
      }
    } catch {
      divergence = error as? Divergence
      throw MVCCError(error, context: "applying the upstream's events")
    }
  }

  /// The revisions of the published store.
  package func replicaPosition() throws(MVCCError) -> ReplicaPosition {
    try reading { (view) throws(MVCCError) in
      ReplicaPosition(
        applied: view.word(StoreWord.appliedIndex), compacted: view.word(StoreWord.compactedRevision),
        wasCompacted: try store.wasCompacted(view))
    }
  }

  /// The last entry applied to the database.
  package func applied() throws(MVCCError) -> EntryID {
    try reading { EntryID(term: $0.word(StoreWord.appliedTerm), index: $0.word(StoreWord.appliedIndex)) }
  }

  func revision() throws(MVCCError) -> UInt64 { try reading { $0.word(StoreWord.revision) } }

  /// Reads every lease.
  package func summary() throws(MVCCError) -> StoreSummary {
    var leases = LeaseTable()
    let revision = try reading { (view) throws(MVCCError) in
      try store.forEachLease(view) { leases.grant($0, ttl: $1.ttl, remaining: $1.remaining, now_ns: 0) }
      return view.word(StoreWord.revision)
    }
    return StoreSummary(
      applied: try applied(), revision: revision, members: members, isAuthEnabled: try users().isEnabled, leases: leases
    )
  }

  /// See `PeerHello.origin`. Reads the whole store. Every release must compute the same hash.
  func originHash() throws(MVCCError) -> UInt64 {
    guard let found = try reading({ (view) throws(MVCCError) in try store.hashAll(view) }) else { return 0 }
    return UInt64(found.hash) << 32 | (found.revision &+ (try users().revision) &* 1_000_003) & 0x7fff_ffff | 1 << 31
  }

  package func checkpoint() throws(DatabaseError) { try store.database.checkpoint() }

  private func reading<Found>(_ body: (SnapshotView) throws(MVCCError) -> Found) throws(MVCCError) -> Found {
    let reader: ReaderHandle
    do { reader = try store.database.makeReader() } catch { throw .storage(error) }
    defer { reader.free() }
    defer { reader.unpin() }
    return try body(reader.pin())
  }

  /// Users and roles as of the last commit.
  package func users() throws(MVCCError) -> UserTable {
    if let knownUsers { return knownUsers }
    let found = try reading { (view) throws(MVCCError) in try UserTable(view) }
    know(found)
    return found
  }

  private func know(_ table: UserTable) {
    knownUsers = table
    rights = table.isEnabled ? PermissionCache(table) : nil
  }

  /// Authorizes the command's proposer. This precedes every other check of the command. The result depends only on the
  /// log.
  private func authorize(_ command: Command, _ batch: WriteBatch) throws(MVCCError) {
    if command.proposer == .server || command.tag.isInternal { return }
    do throws(StatusError) {
      // No authorized RPC proposes this command.
      guard let rpc = command.tag.rpc else { throw StatusError.permissionDenied }
      var standing: CallerPermissions?
      if case .user(let caller) = command.proposer { standing = try rights?.standing(of: caller) }
      try RequestAuthorizer(standing, .batch(writer, batch)).authorize(rpc, command.request)
    } catch {
      throw .refused(code: error.code.rawValue, error.message)
    }
  }

  private var wasRejected: Bool { replies.last.map { $0.status != 0 } ?? false }

  private func apply(
    _ entry: UnsafeMutablePointer<Proposal>, _ batch: WriteBatch, _ result: inout AppliedCommit
  ) throws(MVCCError) {
    // An empty entry is a no-op.
    guard entry.pointee.byteCount > 0 else { return }
    if _slowPath(isReplica) { return try replicate(entry, batch, &result) }
    let mark = responses.count
    var status: UInt32 = 0
    var physicalRevision: UInt64?
    do throws(MVCCError) {
      let command = try Command(entry.bytes)
      outcomes.append((AppliedOperation(command), true))
      writer.setNextCommand(needsResponse: entry.pointee.reply != nil)
      if mutant(.quotaWhenApplied), command.tag == .put, bytesInUse > 20_000 { throw .noSpace }
      if rights != nil { try authorize(command, batch) }
      if command.tag.concernsMembers { return changeMembers(command, entry, &result) }
      if command.tag.concernsUsers { return try changeUsers(command, entry, batch, &result) }
      if command.tag == .alarm || command.tag == .noSpace {
        result.addConsequences().hasChangedAlarms = true
        result.growthIndex = 0
      }
      try command.apply(writer, batch, term: entry.pointee.term, into: &responses)
      physicalRevision = command.physicalRevision
      if command.tag == .compact { result.addConsequences().hasCompacted = true }
      if command.tag.rawValue >= CommandTag.leaseGrant.rawValue {
        let events = try command.leaseEvents()
        if !events.isEmpty { result.addConsequences().leaseEvents += events }
      }
    } catch {
      guard !error.isFatal else {
        failedIndex = entry.pointee.index
        throw error
      }
      // etcd counts a request for a compacted revision as a success.
      if error != .compacted { noteFailure() }
      responses.truncate(to: mark)
      responses.append(error.message)
      status = error.code
    }
    if writer.takeGrowth() { result.growthIndex = entry.pointee.index }
    reply(to: entry, status, from: mark, physicalRevision)
  }

  /// Keeps the response that was appended after `mark` if a client waits for it, and discards it otherwise.
  private func reply(
    to entry: UnsafeMutablePointer<Proposal>, _ status: UInt32, from mark: Int, _ physicalRevision: UInt64? = nil
  ) {
    guard let address = entry.pointee.reply else { return responses.truncate(to: mark) }
    replies.append(
      Reply(
        address: address, status: status, offset: mark, count: responses.count - mark,
        physicalRevision: physicalRevision))
  }

  /// Changes the table in memory. `commit` then saves all its rows, which is acceptable because they rarely change.
  private func changeMembers(_ command: Command, _ entry: UnsafeMutablePointer<Proposal>, _ result: inout AppliedCommit)
  {
    let mark = responses.count
    membersBefore = membersBefore ?? members
    guard command.tag != .memberAttributes else {
      if let record = MemberRecord(bytes: command.request) { members.publish(record) }
      return reply(to: entry, 0, from: mark)
    }
    let logged = Entry(term: entry.pointee.term, index: entry.pointee.index, bytes: entry.bytes)
    var status: UInt32 = 0
    do throws(StatusError) {
      guard let change = try? ConfigChange.decode(logged) else {
        throw StatusError(.internal, "needletail: malformed membership change")
      }
      var changed = members
      try changed.apply(change)
      members = changed
      result.addConsequences().memberChanges.append((entry.pointee.index, change))
      respond(change, term: entry.pointee.term)
    } catch {
      result.addConsequences().memberChanges.append((entry.pointee.index, nil))
      responses.append(error.message)
      status = error.code.rawValue
    }
    reply(to: entry, status, from: mark)
  }

  private func changeUsers(
    _ command: Command, _ entry: UnsafeMutablePointer<Proposal>, _ batch: WriteBatch, _ result: inout AppliedCommit
  ) throws(MVCCError) {
    let mark = responses.count
    guard var changed = knownUsers else { return }
    var rows: Set<UserTable.Row> = []
    do throws(StatusError) {
      if command.tag == .authenticate {
        let login = try? LoginRecord(command.request)
        let accepted = try changed.logIn(login ?? LoginRecord())
        result.addConsequences().logins.append(accepted)
      } else {
        rows = try changed.apply(command)
      }
    } catch {
      noteFailure()
      responses.append(error.message)
      return reply(to: entry, error.code.rawValue, from: mark)
    }
    if !rows.isEmpty {
      do { try changed.save(rows, batch) } catch { throw .storage(error) }
      if usersBefore == nil { usersBefore = knownUsers }
      know(changed)
    }
    HeaderResponse(header(term: entry.pointee.term)).encode(to: &responses)
    reply(to: entry, 0, from: mark)
  }

  /// The header has the store's current revision: changes of users do not advance it.
  private func header(term: UInt64) -> ResponseHeader {
    ResponseHeader(
      clusterID: store.identity.clusterID, memberID: store.identity.memberID,
      revision: Int64(clamping: writer.revision),
      raftTerm: term)
  }

  private func respond(_ change: ConfigChange, term: UInt64) {
    var response = MemberResponse()
    response.header = ResponseHeader(
      clusterID: store.identity.clusterID, memberID: store.identity.memberID, raftTerm: term)
    response.members = members.members
    let isAdded = change.changes.first.map { $0.kind == .addVoter || $0.kind == .addLearner } ?? false
    if isAdded, MemberChange(change)?.isPromotion == false {
      response.added = response.members.first { $0.id == change.changes[0].node }
    }
    response.encode(to: &responses)
  }

  /// Calls `body` with each response of the last commit, in log order.
  package func forEachResponse(_ body: (Response) -> Void) {
    let bytes = responses.bytes
    for reply in replies {
      body(
        Response(
          address: reply.address, status: reply.status,
          body: UnsafeRawBufferPointer(rebasing: bytes[reply.offset..<(reply.offset + reply.count)]),
          physicalRevision: reply.physicalRevision))
    }
  }

  /// Removes up to `rowsMax` compacted rows in a commit of their own. Returns false if none are left.
  package func removeCompacted(rowsMax: Int) throws(MVCCError) -> Bool {
    var isPublished = false
    defer { if !isPublished { writer.restartRemoval() } }
    do {
      let bytes = try store.database.write { batch in try writer.removeCompacted(batch, rowsMax: rowsMax) }
      isPublished = true
      // Removing rows dirties pages, as applying commands does.
      appliedBytes += bytes ?? 0
      return bytes != nil
    } catch {
      throw MVCCError(error, context: "removing compacted revisions")
    }
  }

  /// The rows of history that the last commit added.
  package var addedRows: Int { writer.addedRows }

  /// The number of key versions that the last call of `removeCompacted` removed.
  package var removedVersions: UInt64 { writer.removedVersions }

  /// Pages that hold live data, in bytes.
  package var bytesInUse: UInt64 { store.database.sizes.liveBytes }

  /// The active alarms.
  package func alarms() throws(MVCCError) -> [Alarm] {
    try reading { (view) throws(MVCCError) in try store.alarms(view) }
  }

  /// Bytes of commands applied since the last call.
  package func takeAppliedBytes() -> Int {
    defer { appliedBytes = 0 }
    return appliedBytes
  }
}
