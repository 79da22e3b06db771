// The members of the cluster, as the log has made them up to what is applied. They lie beside the data and change with it, in
// the tree `members`:
//
//   name                    value
//   1, id u64 big-endian    a member: its disk's id u64 little-endian, then etcd's message Member
//   2, id u64 big-endian    nothing: this member was removed, and never comes back
//   3                       the membership that votes are counted by: see ConfigState.bytes
//   4                       u64 little-endian: the log begins behind this entry, because the tree came from elsewhere
//   5                       u64 little-endian: the disk that the tree is on, as its data directory has it. Ids of stores are
//                           often alike; this one is not
import NeedletailBackend
import NeedletailMVCC
import NeedletailMessages
import NeedletailRaft

package struct MemberRecord: Equatable, Sendable {
  package var member: Member
  /// Of the data directory that it runs on; 0 until it has said so.
  package var diskID: UInt64

  package init(_ member: Member, diskID: UInt64 = 0) {
    self.member = member
    self.diskID = diskID
  }

  /// As a row of the table and an entry of the log have it: the disk's id, then the message.
  package var bytes: [UInt8] {
    (0..<8).map { UInt8(truncatingIfNeeded: diskID >> (8 * UInt64($0))) } + member.encoded()
  }

  package init?(bytes: UnsafeRawBufferPointer) {
    guard bytes.count >= 8, let member = try? Member(UnsafeRawBufferPointer(rebasing: bytes[8...])) else { return nil }
    self.init(member, diskID: UInt64(littleEndian: bytes.loadUnaligned(as: UInt64.self)))
  }
}

package struct MemberTable: Equatable, Sendable {
  /// In ascending order of their ids.
  package internal(set) var records: [MemberRecord] = []
  package internal(set) var removed: [UInt64] = []
  package internal(set) var config = ConfigState()
  /// 0: the log has all entries since the first.
  package var logBegin: UInt64 = 0
  /// Where this copy of the table is. 0: nobody has said so yet.
  package var diskID: UInt64 = 0

  package init() {}

  /// A cluster's first members, all with a vote. `logBegin`: where each has the same beginning, which no log has.
  package init(founders: [MemberRecord], logBegin: UInt64 = 0) {
    records = founders.sorted { $0.member.id < $1.member.id }
    config = ConfigState(voters: records.map(\.member.id))
    self.logBegin = logBegin
  }

  package subscript(id: UInt64) -> MemberRecord? { records.first { $0.member.id == id } }

  /// As clients are told: who learns is Raft's matter.
  package var members: [Member] {
    records.map { record in
      var member = record.member
      member.isLearner = config.learners.contains(member.id) || config.learnersNext.contains(member.id)
      return member
    }
  }
}

// Rows.
extension MemberTable {
  package static let treeName = "members"

  private enum Row {
    static let member: UInt8 = 1
    static let removed: UInt8 = 2
    static let config: [UInt8] = [3]
    static let logBegin: [UInt8] = [4]
    static let diskID: [UInt8] = [5]

    static func name(_ kind: UInt8, _ id: UInt64) -> [UInt8] {
      [kind] + (0..<8).map { UInt8(truncatingIfNeeded: id >> (56 - 8 * UInt64($0))) }
    }
  }

  /// All of them, in the order of their names.
  private var rows: [(name: [UInt8], value: [UInt8])] {
    var rows = records.map { (Row.name(Row.member, $0.member.id), $0.bytes) }
    rows += removed.sorted().map { (Row.name(Row.removed, $0), []) }
    rows.append((Row.config, config.bytes))
    if logBegin > 0 { rows.append((Row.logBegin, MemberTable.bytes(logBegin))) }
    if diskID > 0 { rows.append((Row.diskID, MemberTable.bytes(diskID))) }
    return rows
  }

  private static func bytes(_ number: UInt64) -> [UInt8] {
    (0..<8).map { UInt8(truncatingIfNeeded: number >> (8 * UInt64($0))) }
  }

  private static func number(_ bytes: some Collection<UInt8>) -> UInt64 {
    bytes.reversed().reduce(0) { $0 << 8 | UInt64($1) }
  }

  /// What the tree has; an empty table where it has none.
  package init(_ database: Database, _ view: SnapshotView) throws(MVCCError) {
    try self.init(database.tree(named: MemberTable.treeName).map(view.tree))
  }

  init(_ tree: TreeView?) throws(MVCCError) {
    guard let tree else { return }
    do {
      var cursor = tree.cursor()
      var isValid = try cursor.first()
      while isValid {
        try take([UInt8](try cursor.key), [UInt8](try cursor.value))
        isValid = try cursor.next()
      }
    } catch let error as MVCCError {
      throw error
    } catch let error as DatabaseError {
      throw .storage(error)
    } catch {
      throw .corrupt("members: \(error)")
    }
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
    default: throw .corrupt("unknown row in the member table")
    }
  }

  /// Has the tree hold this in place of `old`. Founders begin behind an entry that none of their logs has, so that whoever joins
  /// later gets a snapshot first.
  package func save(_ batch: WriteBatch, replacing old: MemberTable) throws(DatabaseError) {
    if logBegin > 0, batch.word(StoreWord.appliedIndex) == 0 {
      batch.setWord(StoreWord.appliedIndex, logBegin)
      batch.setWord(StoreWord.appliedTerm, 1)
    }
    let tree = try batch.openTree(MemberTable.treeName)
    let rows = rows
    let oldRows = old.rows
    // Unchanged rows too: after a start on a full disk the tree may not have `old`.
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
