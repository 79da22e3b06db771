// The state machine of one member: the server's own, with the engine over a simulated disk.

import NeedletailBackend
import NeedletailBytes
import NeedletailMVCC
import NeedletailMember
import NeedletailMessages
import NeedletailRaft
import NeedletailSimulator
import NeedletailWAL

final class TreeStack {
  /// Entries applied in one commit, and what came of them.
  struct Run {
    var entries: [Entry]
    var outcomes: [Outcome]
    /// What became of changes of the membership, for Raft.
    var changes: [(index: UInt64, change: ConfigChange?)]
    /// The membership behind them.
    var members: ConfigState
  }

  struct Outcome {
    var index: UInt64
    /// Which of the commands that were ever proposed: an entry names it.
    var number: Int
    var answer: Result<[UInt8], StatusError>
  }

  let pages: SimulatedPageStore
  let database: Database
  let store: Store
  private let applier: Applier
  let quota: Quota
  /// As the last commit left them.
  private var alarms: AlarmKinds
  /// Compactions may have left something to remove.
  private var isRemoving = true
  private let reader: ReaderHandle
  /// The last entry in the tree.
  private(set) var applied: LogMark
  var table: MemberTable { applier.members }
  /// The membership as of that entry, which the tree holds beside the data.
  var members: ConfigState { table.config }
  /// What the last `apply` has changed; nil where that is nothing, or too much to keep.
  private(set) var changes: EventBlock?
  private(set) var hasLostChanges = false
  /// The last entry in the tree's newest checkpoint, of those made since it was opened.
  private(set) var checkpointed: LogMark

  private static let identity = StoreIdentity(clusterID: 7, memberID: 1)

  /// `founders`: the first membership, for those who are in it; nil for who joins later.
  init(_ pages: SimulatedPageStore, founders: ConfigState?, quotaBytes: Int64) throws {
    var options = DatabaseOptions()
    options.membarrier = false
    options.readersMax = 4
    self.pages = pages
    database = try Database(store: pages, path: "simulated", options: options)
    store = try Store.open(database, identity: TreeStack.identity)
    applier = Applier(store, try TreeStack.table(database, founders))
    // Small, so that it overflows now and then.
    applier.capture = EventCapture(bytesMax: 6000)
    alarms = AlarmKinds(try applier.alarms())
    var quotaOptions = QuotaOptions()
    quotaOptions.configuredBytes = quotaBytes
    quota = Quota(quotaOptions, used: applier.bytesInUse)
    reader = try database.makeReader()
    let view = reader.pin()
    defer { reader.unpin() }
    applied = LogMark(index: view.word(StoreWord.appliedIndex), term: view.word(StoreWord.appliedTerm))
    checkpointed = applied
  }

  /// Founders begin behind an entry that none of their logs has; who joins later begins with nothing.
  private static func table(_ database: Database, _ founders: ConfigState?) throws -> MemberTable {
    let reader = try database.makeReader()
    defer { reader.free() }
    let view = reader.pin()
    let found: MemberTable
    do { found = try MemberTable(database, view) } catch {
      reader.unpin()
      throw error
    }
    reader.unpin()
    guard found == MemberTable(), let founders else { return found }
    let records = founders.voters.map { id in
      var member = Member()
      member.id = id
      return MemberRecord(member)
    }
    let table = MemberTable(founders: records, logBegin: 1)
    try database.write { batch in try table.save(batch, replacing: found) }
    return table
  }

  func close() {
    reader.free()
    database.close()
  }

  func checkpoint() throws {
    try database.checkpoint()
    checkpointed = applied
  }

  // MARK: Writing

  /// Whether a request goes ahead, as a server asks: false where the alarm is to be raised in its place.
  func admit(_ cost: Int) throws(MVCCError) -> Bool {
    try quota.admit(cost, alarms: alarms, isRemoving: isRemoving)
  }

  /// Applies entries in one commit.
  func apply(_ entries: [Entry]) throws -> Run {
    guard let last = entries.last else { return Run(entries: [], outcomes: [], changes: [], members: members) }
    var list = ProposalList()
    defer { list.freeAll() }
    for (place, entry) in entries.enumerated() {
      guard let proposal = entry.withBytes({ Proposal.make(index: entry.index, term: entry.term, $0) }) else {
        throw Violation("out of memory")
      }
      if !entry.isConfigChange, !entry.data.isEmpty {
        proposal.pointee.reply = ReplyAddress(
          reactor: 0, method: 0, slot: 0, generation: 0, stream: UInt32(place), startedAt_ns: 0)
      }
      list.append(proposal)
    }
    applier.capture?.removeAll()
    try applier.commit(list)
    var outcomes: [Outcome] = []
    applier.forEachAnswer { answer in
      let entry = entries[Int(answer.address.stream)]
      let body = [UInt8](answer.body)
      let refusal = StatusError(StatusCode(rawValue: answer.status) ?? .unknown, String(decoding: body, as: UTF8.self))
      outcomes.append(
        Outcome(
          index: entry.index, number: Int(entry.name?.sequence ?? 0),
          answer: answer.status == 0 ? .success(body) : .failure(refusal)))
    }
    if applier.hasChangedAlarms { alarms = AlarmKinds(try applier.alarms()) }
    if applier.hasCompacted { isRemoving = true }
    let (before, now) = applier.revisions
    changes = now > before ? applier.capture?.take(after: before, through: now) : nil
    hasLostChanges = now > before && changes == nil
    applied = LogMark(index: last.index, term: last.term)
    return Run(entries: entries, outcomes: outcomes, changes: applier.memberChanges, members: members)
  }

  /// Takes over all that another member's tree holds, as a server does from a snapshot file.
  func install(_ image: SimulatedPageStore) throws {
    let other = try TreeStack(image.processCrash(), founders: nil, quotaBytes: -1)
    defer { other.close() }
    let view = other.reader.pin()
    defer { other.reader.unpin() }
    let names = view.treeNames
    let copy = StoreCopy(trees: names, words: (0..<StoreWord.count).map(view.word)) { take in
      for place in names.indices {
        var cursor = view.tree(TreeID(UInt8(place))).cursor()
        var isValid = try cursor.first()
        while isValid {
          let (key, value) = try cursor.entry
          try take(place, key, value)
          isValid = try cursor.next()
        }
      }
    }
    try applier.install(copy)
    applied = other.applied
    alarms = other.alarms
    isRemoving = true
    quota.settle(0, used: bytesInUse)
  }

  /// Bytes of pages that hold live data.
  var bytesInUse: UInt64 { applier.bytesInUse }

  /// Removes a part of what compactions gave up.
  func removeCompacted(rowsMax: Int) throws {
    isRemoving = try applier.removeCompacted(rowsMax: rowsMax)
    quota.settle(0, used: applier.bytesInUse)
  }

  // MARK: Reading

  /// The body of a range's answer. Throws where the store itself is broken.
  func range(_ key: [UInt8], end: [UInt8], revision: Int64) throws -> Result<[UInt8], StatusError> {
    var out = OutBuffer()
    defer { out.free() }
    let view = reader.pin()
    defer { reader.unpin() }
    do throws(MVCCError) {
      try withPointers([key, end]) { (fields) throws(MVCCError) in
        var query = RangeQuery(key: fields[0], rangeEnd: fields[1])
        query.revision = revision
        try store.range(view, query, into: &out)
      }
      return .success(Array(out.bytes))
    } catch {
      if error.isFatal { throw error }
      return .failure(StatusError(error))
    }
  }

  /// The newest revision, and the compacted one.
  var revisions: (revision: Int64, compacted: Int64) {
    let view = reader.pin()
    defer { reader.unpin() }
    return (Int64(view.word(StoreWord.revision)), Int64(view.word(StoreWord.compactedRevision)))
  }

  /// Changes behind `after` to keys that are wanted, as a client reads them, and the revision up to which that is all.
  func changes(
    after: Int64, _ window: EventWindow, wants: (UnsafeRawBufferPointer) -> Bool
  ) throws -> (events: [WatchEvent], reached: Int64) {
    let view = reader.pin()
    defer { reader.unpin() }
    var wire = EventWire()
    let reached = try store.changes(view, after: UInt64(after), window, wants: wants) { wire.add($0) }
    return (try wire.take(), Int64(reached))
  }

  // MARK: Leases

  func allLeases() throws -> [(id: Int64, ttl: Int64)] {
    let view = reader.pin()
    defer { reader.unpin() }
    var all: [(Int64, Int64)] = []
    try store.forEachLease(view) { id, record in all.append((id, record.ttl)) }
    return all
  }

  /// The body of a LeaseTimeToLiveResponse.
  func leaseKeys(_ id: Int64) throws -> [UInt8] {
    let view = reader.pin()
    defer { reader.unpin() }
    var answer = LeaseResponse()
    answer.ttl = -1
    if let record = try store.lease(view, id) {
      answer.ttl = record.ttl
      answer.keys = try store.keys(of: id, view)
    }
    return answer.encoded()
  }

  /// Reads every page and compares all with all. Throws the first thing that is wrong.
  func verify() throws {
    guard let problem = try database.check().problems.first else { return }
    throw DatabaseError.corrupt(page: problem.page, reason: problem.reason)
  }
}
