// One member's state machine: durable entries go into the tree, a whole list in one commit, and out come answers and
// what others must hear of. No thread, socket or clock: the apply thread drives it, a replay does, and so does the
// cluster simulator, so that all of them come to the same.
import NeedletailBackend
import NeedletailBytes
import NeedletailMVCC
import NeedletailMessages
import NeedletailRaft

/// Owned by one thread at a time: recovery first, then the apply thread. Answers of a commit are held back until it is
/// published; nothing is answered for a commit that was discarded.
package final class Applier {
  private let store: Store
  private let writer: StoreWriter
  // One thread at a time has all of this: nobody need look for overlapping access at each use.

  /// Answers of the commit under way: bodies end to end, and whose they are.
  @exclusivity(unchecked) private var answers = OutBuffer()
  @exclusivity(unchecked) private var replies: [Reply] = []
  /// One for each command of the commit, for the metrics.
  @exclusivity(unchecked) private var outcomes: [(operation: AppliedOperation?, succeeded: Bool)] = []
  /// What the entries applied since the last call of `takeAppliedBytes` brought in.
  @exclusivity(unchecked) private var appliedBytes = 0
  /// The entry that made the last commit fail; 0 where none did.
  @exclusivity(unchecked) package private(set) var failedIndex: UInt64 = 0

  private struct Reply {
    var address: ReplyAddress
    var status: UInt32
    var offset: Int
    var count: Int
    var physicalRevision: UInt64?
  }

  /// `status` 0: `body` is the answer's message; else the error's text. The bytes are valid until the next commit.
  package struct Answer {
    package var address: ReplyAddress
    package var status: UInt32
    package var body: UnsafeRawBufferPointer
    /// Of a compaction that was asked to wait: the answer is due when nothing below this revision is left to remove.
    package var physicalRevision: UInt64?
  }

  /// Whether the last commit held a compaction.
  @exclusivity(unchecked) package private(set) var hasCompacted = false
  /// Whether the last commit held an alarm.
  @exclusivity(unchecked) package private(set) var hasChangedAlarms = false
  /// The members as of the last commit.
  @exclusivity(unchecked) package private(set) var members: MemberTable
  /// As they were before the commit under way, if that has a command about them.
  @exclusivity(unchecked) private var membersBefore: MemberTable?
  @exclusivity(unchecked) package private(set) var hasChangedMembers = false
  /// What the last commit changed of them, for Raft: entries in their order, without a change where none was made.
  @exclusivity(unchecked) package private(set) var memberChanges: [(index: UInt64, change: ConfigChange?)] = []
  /// Users and roles as of the last commit; nil until somebody asks for them.
  @exclusivity(unchecked) private var knownUsers: UserTable?
  /// The same as they are looked at for each command, while users are asked for.
  @exclusivity(unchecked) private var rights: RightsBook?
  /// As they were before the commit under way, if that has changed them.
  @exclusivity(unchecked) private var usersBefore: UserTable?
  @exclusivity(unchecked) package private(set) var hasChangedUsers = false
  /// Who has logged in by the last commit.
  @exclusivity(unchecked) package private(set) var logins: [Login] = []
  /// Is shown users and roles that a commit has changed, before readers see anything of that commit: nobody reads what came later by
  /// rights of earlier.
  package var showUsers: (UserTable) -> Void = { _ in }
  /// What the last commit did to leases.
  @exclusivity(unchecked) package private(set) var leaseEvents: [LeaseEvent] = []
  /// What the last commit did to the v2 API's keys.
  package var v2Events: [V2Event] { writer.v2Events }
  /// The revisions between which the last commit led.
  @exclusivity(unchecked) package private(set) var revisions: (after: UInt64, through: UInt64) = (0, 0)
  /// The changes of commits, while somebody wants them.
  package var capture: EventCapture? {
    get { writer.capture }
    _modify { yield &writer.capture }
  }

  package var isCapturing: Bool { writer.isCapturing }

  /// What the last commit has changed besides keys. Not inlined: another module would check each access at run time.
  @inline(never) package func changes() -> (compaction: Bool, members: Bool, users: Bool, v2: Bool) {
    (hasCompacted, !memberChanges.isEmpty, hasChangedUsers, writer.hasV2Events)
  }

  /// Takes another table of members than the log has made, which the tree has already.
  package func replace(_ table: MemberTable) { members = table }

  package init(_ store: Store, _ members: MemberTable = MemberTable()) {
    self.store = store
    self.members = members
    writer = StoreWriter(store)
  }

  deinit { answers.free() }

  /// Applies the list's entries, in order, in one commit; then readers see them. Throws only what is fatal or, with
  /// `DatabaseError.noSpace` inside, what may pass: in both cases nothing of the list is applied.
  ///
  /// Applies no more when it has so many bytes of answers: all are held until the commit is published. Returns how many of the
  /// entries it has applied, which is one at least. `also` edits trees of its caller's in the same commit.
  @discardableResult
  package func commit(
    _ list: ProposalList, answersMax: Int = .max, also: ((WriteBatch) throws(DatabaseError) -> Void)? = nil
  ) throws(MVCCError) -> Int {
    if answers.capacity > StoreWriter.keptBytes { answers.free() } else { answers.removeAll() }
    replies.removeAll(keepingCapacity: true)
    outcomes.removeAll(keepingCapacity: true)
    hasCompacted = false
    hasChangedAlarms = false
    if !leaseEvents.isEmpty { leaseEvents.removeAll(keepingCapacity: true) }
    if !logins.isEmpty { logins = [] }
    if !memberChanges.isEmpty { memberChanges = [] }
    failedIndex = 0
    var (count, byteCount) = (0, 0)
    if case .none = knownUsers { _ = try users() }
    var isPublished = false
    defer { endCommit(isPublished: isPublished) }
    do {
      try store.database.write { batch in
        try writer.begin(batch)
        revisions.after = batch.word(StoreWord.revision)
        var next = list.first
        var last: (index: UInt64, term: UInt64) = (0, 0)
        (count, byteCount) = (0, 0)
        while let entry = next, count == 0 || answers.count < answersMax {
          if count % Applier.expectedMax == 0, entry.pointee.next != nil { expect(from: entry, batch) }
          if !mutant(.refusalEndsCommit) || !wasRefused { try apply(entry, batch) }
          try batch.relieve()
          last = (entry.pointee.index, entry.pointee.term)
          count += 1
          byteCount += entry.pointee.byteCount
          next = entry.pointee.next
        }
        hasChangedMembers = false
        if let membersBefore, members != membersBefore {
          hasChangedMembers = true
          try members.save(batch, replacing: membersBefore)
        }
        try also?(batch)
        if case .some = usersBefore, let knownUsers { showUsers(knownUsers) }
        if list.count > 0 { writer.finish(batch, appliedIndex: last.index, appliedTerm: last.term) }
      }
    } catch let error as MVCCError {
      throw error
    } catch let error as DatabaseError {
      throw .storage(error)
    } catch {
      throw .corrupt("applying: \(error)")
    }
    isPublished = true
    revisions.through = writer.totals().revision
    appliedBytes += byteCount
    return count
  }

  /// Adds the last commit to the metrics. Its commands are not timed one by one: each gets an equal share of `took_ns`.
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

  private static var expectedMax: Int { 16 }

  /// Has the pages of the next puts fetched together.
  private func expect(from first: UnsafeMutablePointer<Proposal>, _ batch: WriteBatch) {
    withUnsafeTemporaryAllocation(of: UnsafeRawBufferPointer.self, capacity: Applier.expectedMax) { keys in
      var count = 0
      for entry in sequence(first: first, next: { $0.pointee.next }).prefix(Applier.expectedMax) {
        guard let key = Command.key(ofPut: entry.bytes) else { continue }
        keys.initializeElement(at: count, to: key)
        count += 1
      }
      if count > 1 { writer.expect(batch, UnsafeBufferPointer(rebasing: keys[..<count])) }
    }
  }

  private func endCommit(isPublished: Bool) {
    if case .some = membersBefore, let before = membersBefore.take(), !isPublished { members = before }
    hasChangedUsers = isPublished && usersBefore != nil
    guard let usersBefore else { return }
    if !isPublished { know(usersBefore) }
    self.usersBefore = nil
  }

  /// Puts another member's store in the place of this one's, in one commit. Where it throws, nothing has changed.
  package func install(_ copy: StoreCopy) throws {
    let (before, diskID) = (try users(), members.diskID)
    var isPublished = false
    defer { if !isPublished { showUsers(before) } }
    let (newMembers, newUsers) = try store.database.write { batch in
      let after = batch.word(StoreWord.revision)
      let members = try copy.write(to: batch, diskID: diskID)
      let users = try UserTable(try batch.tree(named: UserTable.treeName).map(batch.view))
      revisions = (after, batch.word(StoreWord.revision))
      store.pageCounts.willInstall(appliedIndex: batch.word(StoreWord.appliedIndex))
      showUsers(users)
      return (members, users)
    }
    isPublished = true
    members = newMembers
    know(newUsers)
    writer.restartRemoval()
  }

  /// The last entry that the tree holds.
  package func applied() throws(MVCCError) -> EntryID {
    try reading { EntryID(term: $0.word(StoreWord.appliedTerm), index: $0.word(StoreWord.appliedIndex)) }
  }

  /// It reads every lease.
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

  /// See `PeerHello.origin`. It reads the whole store. Every release must compute the same.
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
    rights = table.isEnabled ? RightsBook(table) : nil
  }

  /// Whether whoever proposed it may do it now: the first question about every command, before all that it may be refused for
  /// besides. What is decided by comes from the log alone.
  private func judge(_ command: Command, _ batch: WriteBatch) throws(MVCCError) {
    if command.proposer == .server || command.tag.isOfServers { return }
    do throws(StatusError) {
      // None of the calls that are judged leads to it.
      guard let rpc = command.tag.rpc else { throw StatusError.permissionDenied }
      var standing: UserStanding?
      if case .user(let caller) = command.proposer { standing = try rights?.standing(of: caller) }
      try RequestJudge(standing, .batch(writer, batch)).judge(rpc, command.request)
    } catch {
      throw .refused(code: error.code.rawValue, error.message)
    }
  }

  private var wasRefused: Bool { replies.last.map { $0.status != 0 } ?? false }

  private func apply(_ entry: UnsafeMutablePointer<Proposal>, _ batch: WriteBatch) throws(MVCCError) {
    // Without bytes it only takes a place in the log.
    guard entry.pointee.byteCount > 0 else { return }
    let mark = answers.count
    var status: UInt32 = 0
    var physicalRevision: UInt64?
    do throws(MVCCError) {
      let command = try Command(entry.bytes)
      outcomes.append((AppliedOperation(command), true))
      writer.setNextCommand(isAnswered: entry.pointee.reply != nil)
      if mutant(.quotaWhenApplied), command.tag == .put, bytesInUse > 20_000 { throw .noSpace }
      if rights != nil { try judge(command, batch) }
      if command.tag.concernsMembers { return changeMembers(command, entry) }
      if command.tag.concernsUsers { return try changeUsers(command, entry, batch) }
      if command.tag == .alarm || command.tag == .noSpace { hasChangedAlarms = true }
      try command.apply(writer, batch, term: entry.pointee.term, into: &answers)
      physicalRevision = command.physicalRevision
      if command.tag == .compact { hasCompacted = true }
      if command.tag.rawValue >= CommandTag.leaseGrant.rawValue { leaseEvents += try command.leaseEvents() }
    } catch {
      guard !error.isFatal else {
        failedIndex = entry.pointee.index
        throw error
      }
      // etcd counts a request for a compacted revision as a success.
      if error != .compacted { noteFailure() }
      answers.truncate(to: mark)
      answers.append(error.message)
      status = error.code
    }
    reply(to: entry, status, from: mark, physicalRevision)
  }

  /// Keeps what was appended to the answers since `mark`, if anybody waits for it.
  private func reply(
    to entry: UnsafeMutablePointer<Proposal>, _ status: UInt32, from mark: Int, _ physicalRevision: UInt64? = nil
  ) {
    guard let address = entry.pointee.reply else { return answers.truncate(to: mark) }
    replies.append(
      Reply(
        address: address, status: status, offset: mark, count: answers.count - mark,
        physicalRevision: physicalRevision))
  }

  /// The table's rows are saved with the commit: they change seldom.
  private func changeMembers(_ command: Command, _ entry: UnsafeMutablePointer<Proposal>) {
    let mark = answers.count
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
      memberChanges.append((entry.pointee.index, change))
      answer(change, term: entry.pointee.term)
    } catch {
      memberChanges.append((entry.pointee.index, nil))
      answers.append(error.message)
      status = error.code.rawValue
    }
    reply(to: entry, status, from: mark)
  }

  private func changeUsers(
    _ command: Command, _ entry: UnsafeMutablePointer<Proposal>, _ batch: WriteBatch
  ) throws(MVCCError) {
    let mark = answers.count
    guard var changed = knownUsers else { return }
    var rows: Set<UserTable.Row> = []
    do throws(StatusError) {
      if command.tag == .authenticate {
        let login = try? LoginRecord(command.request)
        logins.append(try changed.logIn(login ?? LoginRecord()))
      } else {
        rows = try changed.apply(command)
      }
    } catch {
      noteFailure()
      answers.append(error.message)
      return reply(to: entry, error.code.rawValue, from: mark)
    }
    if !rows.isEmpty {
      do { try changed.save(rows, batch) } catch { throw .storage(error) }
      if usersBefore == nil { usersBefore = knownUsers }
      know(changed)
    }
    HeaderResponse(header(term: entry.pointee.term)).encode(to: &answers)
    reply(to: entry, 0, from: mark)
  }

  /// Who answers, and the store's revision, which changes of users leave alone.
  private func header(term: UInt64) -> ResponseHeader {
    ResponseHeader(
      clusterID: store.identity.clusterID, memberID: store.identity.memberID,
      revision: Int64(clamping: writer.revision),
      raftTerm: term)
  }

  private func answer(_ change: ConfigChange, term: UInt64) {
    var answer = MemberResponse()
    answer.header = ResponseHeader(
      clusterID: store.identity.clusterID, memberID: store.identity.memberID, raftTerm: term)
    answer.members = members.members
    let isAdded = change.changes.first.map { $0.kind == .addVoter || $0.kind == .addLearner } ?? false
    if isAdded, MemberChange(change)?.isPromotion == false {
      answer.added = answer.members.first { $0.id == change.changes[0].node }
    }
    answer.encode(to: &answers)
  }

  /// The answers of the last commit, in the order of its entries.
  package func forEachAnswer(_ body: (Answer) -> Void) {
    let bytes = answers.bytes
    for reply in replies {
      body(
        Answer(
          address: reply.address, status: reply.status,
          body: UnsafeRawBufferPointer(rebasing: bytes[reply.offset..<(reply.offset + reply.count)]),
          physicalRevision: reply.physicalRevision))
    }
  }

  /// Removes a part of what compactions have given up, in a commit of its own. False when nothing is left.
  package func removeCompacted(rowsMax: Int) throws(MVCCError) -> Bool {
    var isPublished = false
    defer { if !isPublished { writer.restartRemoval() } }
    do {
      let bytes = try store.database.write { batch in try writer.removeCompacted(batch, rowsMax: rowsMax) }
      isPublished = true
      // A row that goes is a change of pages, as a command's is.
      appliedBytes += bytes ?? 0
      return bytes != nil
    } catch let error as MVCCError {
      throw error
    } catch let error as DatabaseError {
      throw .storage(error)
    } catch {
      throw .corrupt("removing compacted revisions: \(error)")
    }
  }

  /// Versions of keys that the last call of `removeCompacted` removed.
  package var removedVersions: UInt64 { writer.removedVersions }

  /// Pages that hold live data, in bytes.
  package var bytesInUse: UInt64 { store.database.sizes.liveBytes }

  /// What is raised now.
  package func alarms() throws(MVCCError) -> [Alarm] {
    try reading { (view) throws(MVCCError) in try store.alarms(view) }
  }

  /// Bytes of commands applied since the last call.
  package func takeAppliedBytes() -> Int {
    defer { appliedBytes = 0 }
    return appliedBytes
  }
}
