// The cluster's members as of the applied index. They are stored in the tree `members` and committed with the data:
//
//   name                    value
//   1, id u64 big-endian    a member: its disk ID as u64 little-endian, then etcd's message Member
//   2, id u64 big-endian    empty: this member was removed, and can never return
//   3                       Raft's membership configuration: see ConfigState.bytes
//   4                       u64 little-endian: the log begins after this entry, because the data did not come from it
//   5                       u64 little-endian: the disk ID of the data directory that holds the database. Unlike
//                           cluster and member IDs, it is unique
//   6                       empty: the database is a placeholder, see `Rescue`
import NeedletailBackend
import NeedletailMVCC
import NeedletailMessages
import NeedletailRaft
import NeedletailSnapshot

package struct MemberRecord: Equatable, Sendable {
  package var member: Member
  /// The ID of the member's data directory. 0 until the member has published it.
  package var diskID: UInt64

  package init(_ member: Member, diskID: UInt64 = 0) {
    self.member = member
    self.diskID = diskID
  }

  /// The encoding in a table row and in a log entry: the disk ID, then the message.
  package var bytes: [UInt8] {
    (0..<8).map { UInt8(truncatingIfNeeded: diskID >> (8 * UInt64($0))) } + member.encoded()
  }

  package init?(bytes: UnsafeRawBufferPointer) {
    guard bytes.count >= 8, let member = try? Member(UnsafeRawBufferPointer(rebasing: bytes[8...])) else { return nil }
    self.init(member, diskID: UInt64(littleEndian: bytes.loadUnaligned(as: UInt64.self)))
  }
}

package struct MemberTable: Equatable, Sendable {
  /// Sorted by member ID.
  package internal(set) var records: [MemberRecord] = []
  package internal(set) var removed: [UInt64] = []
  package internal(set) var config = ConfigState()
  /// The entry after which the log begins. 0 if the log has all entries from the first.
  package var logBegin: UInt64 = 0
  /// The ID of the data directory that holds this copy of the table. 0 if it is not set yet.
  package var diskID: UInt64 = 0
  /// See `Rescue`.
  package internal(set) var awaitsRescue = false

  package init() {}

  /// A cluster's initial members, all voters. `logBegin` is the index of their common initial state, which is in no
  /// log.
  package init(initialMembers: [MemberRecord], logBegin: UInt64 = 0) {
    records = initialMembers.sorted { $0.member.id < $1.member.id }
    config = ConfigState(voters: records.map(\.member.id))
    self.logBegin = logBegin
  }

  /// For a member that has no table of its own. `listed` comes from a peer or from the history record.
  init(listed: [MemberRecord]) {
    self.init(initialMembers: listed)
    let learners = records.filter(\.member.isLearner).map(\.member.id)
    config = ConfigState(voters: config.voters.filter { !learners.contains($0) }, learners: learners)
  }

  /// The records, with `isLearner` set.
  var listed: [MemberRecord] { zip(members, records).map { MemberRecord($0, diskID: $1.diskID) } }

  package subscript(id: UInt64) -> MemberRecord? { records.first { $0.member.id == id } }

  /// The members as clients see them. `isLearner` comes from Raft's configuration.
  package var members: [Member] {
    records.map { record in
      var member = record.member
      member.isLearner = config.learners.contains(member.id) || config.learnersNext.contains(member.id)
      return member
    }
  }
}

// Storage.
extension MemberTable {
  package static let treeName = "members"

  private enum Row {
    static let member: UInt8 = 1
    static let removed: UInt8 = 2
    static let config: [UInt8] = [3]
    static let logBegin: [UInt8] = [4]
    static let diskID: [UInt8] = [5]
    static let awaitsRescue: [UInt8] = [6]

    static func name(_ kind: UInt8, _ id: UInt64) -> [UInt8] {
      [kind] + (0..<8).map { UInt8(truncatingIfNeeded: id >> (56 - 8 * UInt64($0))) }
    }
  }

  /// All rows, in key order.
  private var rows: [(name: [UInt8], value: [UInt8])] {
    var rows = records.map { (Row.name(Row.member, $0.member.id), $0.bytes) }
    rows += removed.sorted().map { (Row.name(Row.removed, $0), []) }
    rows.append((Row.config, config.bytes))
    if logBegin > 0 { rows.append((Row.logBegin, MemberTable.bytes(logBegin))) }
    if diskID > 0 { rows.append((Row.diskID, MemberTable.bytes(diskID))) }
    if awaitsRescue { rows.append((Row.awaitsRescue, [])) }
    return rows
  }

  private static func bytes(_ number: UInt64) -> [UInt8] {
    (0..<8).map { UInt8(truncatingIfNeeded: number >> (8 * UInt64($0))) }
  }

  private static func number(_ bytes: some Collection<UInt8>) -> UInt64 {
    bytes.reversed().reduce(0) { $0 << 8 | UInt64($1) }
  }

  /// Loads the table. It is empty if the database has none.
  package init(_ database: Database, _ view: SnapshotView) throws(MVCCError) {
    try self.init(database.tree(named: MemberTable.treeName).map(view.tree))
  }

  /// False if the table cannot be read, which the caller's own pass over the entries reports.
  static func awaitsRescue(in source: some EntrySource) -> Bool {
    guard let tree = source.header.trees.firstIndex(where: { $0.name == treeName }) else { return false }
    var isFound = false
    try? source.forEach(inTree: tree) { name, _ in isFound = isFound || name.elementsEqual(Row.awaitsRescue) }
    return isFound
  }

  init(_ tree: TreeView?) throws(MVCCError) {
    try tree?.forEachRow(of: "members") { try take($0, [UInt8]($1)) }
  }

  private mutating func take(_ name: [UInt8], _ value: [UInt8]) throws(MVCCError) {
    let id = name.count == 9 ? name[1...].reduce(0) { $0 << 8 | UInt64($1) } : 0
    switch name.first {
    case Row.member where name.count == 9:
      let record = value.withUnsafeBytes { MemberRecord(bytes: $0) }
      guard let record, record.member.id == id else { throw .corrupt("malformed record of member \(id)") }
      records.append(record)
    case Row.removed where name.count == 9: removed.append(id)
    case 3 where name.count == 1:
      guard let state = value.withUnsafeBytes({ ConfigState(bytes: $0) }) else {
        throw .corrupt("malformed membership configuration")
      }
      config = state
    case 4 where value.count == 8: logBegin = MemberTable.number(value)
    case 5 where value.count == 8: diskID = MemberTable.number(value)
    case 6 where value.isEmpty: awaitsRescue = true
    default: throw .corrupt("unknown row in the member table")
    }
  }

  /// Replaces `old` in the database with this table. Initial members start after an entry that is in no log, so a
  /// member that joins later first gets a snapshot.
  package func save(_ batch: WriteBatch, replacing old: MemberTable) throws(DatabaseError) {
    if logBegin > 0, batch.word(StoreWord.appliedIndex) == 0 {
      batch.setWord(StoreWord.appliedIndex, logBegin)
      batch.setWord(StoreWord.appliedTerm, 1)
    }
    let tree = try batch.openTree(MemberTable.treeName)
    let rows = rows
    let oldRows = old.rows
    // Write unchanged rows too: after a start on a full disk, the database may not contain `old`.
    for row in rows {
      if mutant(.membersWithoutConfig), row.name == Row.config, !old.records.isEmpty { continue }
      try MemberTable.with(row.name, row.value) { (name, value) throws(DatabaseError) in
        try batch.put(tree, name, value)
      }
    }
    for row in oldRows where !rows.contains(where: { $0.name == row.name }) {
      try MemberTable.with(row.name, []) { (name, _) throws(DatabaseError) in _ = try batch.delete(tree, name) }
    }
  }

  private static func with(
    _ name: [UInt8], _ value: [UInt8],
    _ body: (UnsafeRawBufferPointer, UnsafeRawBufferPointer) throws(DatabaseError) -> Void
  ) throws(DatabaseError) {
    let result: Result<Void, DatabaseError> = name.withUnsafeBytes { name in
      value.withUnsafeBytes { value in Result { () throws(DatabaseError) in try body(name, value) } }
    }
    try result.get()
  }
}
