// The engine's part in checking the key types of tables: it keeps a record with each tree's name, and remembers which types
// have passed, so that `NeedletailTables` checks each only once. What a record means is up to that module.

/// Maps a table's name to its record.
package let keyTypesTree = "needletail.key-types"

/// Throws if a key type does not fit a table's entries and its record.
package typealias KeyTypeCheck = (TreeSlice, _ record: String?) throws -> Void

/// Returns the record that replaces a table's `old` one.
package typealias KeyTypeDescription = (TreeSlice, _ old: String?) -> String?

/// A check for one use covers the lower ones.
package enum KeyUse: UInt {
  case read = 1, delete, put
}

/// A word for each tree.
private struct TreeMarks {
  /// By `TreeID`. A dictionary would add a twentieth to each edit.
  private var own = InlineArray<64, UInt>(repeating: 0)
  private var packed: [UInt32: UInt] = [:]
  private var isEmpty = true

  /// It is mutating because Swift would otherwise copy all marks for the call.
  @inline(__always) mutating func mark(of place: TreePlace) -> UInt {
    place.packedID == 0 ? own[Int(place.id.raw)] : packed[place.packedID] ?? 0
  }

  @inline(__always) mutating func set(_ mark: UInt, _ place: TreePlace) {
    if place.packedID == 0 { own[Int(place.id.raw)] = mark } else { packed[place.packedID] = mark }
    isEmpty = false
  }

  @inline(__always) mutating func reset() { if !isEmpty { self = TreeMarks() } }
}

extension TreeSlice {
  var place: TreePlace { TreePlace(id: view.id, packedID: packedID) }

  fileprivate func record(of table: String) throws(DatabaseError) -> String? {
    try table.withNameBytes { (name) throws(DatabaseError) in try get(name).map { String(decoding: $0, as: UTF8.self) }
    }
  }
}

// MARK: Readers

/// The key type that has passed for each tree. That holds in later snapshots too, until a record or a name changes.
struct CheckedKeyTypes {
  private var marks = TreeMarks()
  private var transaction: UInt64 = 0
  /// The `naming` of that snapshot, and the transaction that has last changed its records.
  private var version = (naming: 0, records: UInt64(0))

  @inline(__always) mutating func contains(_ type: ObjectIdentifier, _ tree: TreeSlice, in snapshot: SnapshotPointer)
    -> Bool
  {
    transaction == snapshot.pointee.transaction.load(ordering: .relaxed)
      && marks.mark(of: tree.place) == UInt(bitPattern: type)
  }

  /// Must precede `insert`.
  mutating func enter(_ snapshot: SnapshotView) throws(DatabaseError) {
    guard transaction != snapshot.transaction else { return }
    var current = (naming: snapshot.snapshot.pointee.naming, records: UInt64(0))
    if let records = try snapshot.slice(named: keyTypesTree)?.view, records.root.page != 0 {
      current.records = PageHeader(try records.source.root(records.root)).transaction
    }
    if current != version { marks.reset() }
    (transaction, version) = (snapshot.transaction, current)
  }

  /// An empty tree passes any check, and may be filled without a change to the records.
  mutating func insert(_ type: ObjectIdentifier, _ tree: TreeSlice) {
    if (try? tree.count()) ?? 0 > 0 { marks.set(UInt(bitPattern: type), tree.place) }
  }
}

extension SnapshotView {
  func keyTypeRecord(of table: String) throws(DatabaseError) -> String? {
    try slice(named: keyTypesTree)?.record(of: table)
  }
}

// MARK: Updates

/// How an update has used each tree.
struct KeyTypeUses {
  fileprivate struct Editor {
    let table: String
    let type: ObjectIdentifier
    let use: KeyUse
    /// False for the new type of a migration in place.
    let isChecked: Bool
    let describe: KeyTypeDescription
  }

  /// A mark is the address of a type, with a `KeyUse` and this bit in its lowest three bits.
  private static var deleted: UInt { 4 }
  private var marks = TreeMarks()
  /// The key type that will describe each tree.
  fileprivate var editors: [TreePlace: Editor] = [:]

  @inline(__always) mutating func isDue(_ type: ObjectIdentifier, _ use: KeyUse, in place: TreePlace) -> Bool {
    !(use.rawValue...KeyUse.put.rawValue ~= (marks.mark(of: place) & ~Self.deleted) ^ UInt(bitPattern: type))
  }

  fileprivate mutating func notePassed(_ type: ObjectIdentifier, _ use: KeyUse, in place: TreePlace) {
    marks.set(UInt(bitPattern: type) | use.rawValue | marks.mark(of: place) & Self.deleted, place)
  }

  fileprivate mutating func hasDeleted(in place: TreePlace) -> Bool { marks.mark(of: place) & Self.deleted != 0 }

  @inline(__always) mutating func noteDeletion(in place: TreePlace) {
    marks.set(marks.mark(of: place) | Self.deleted, place)
  }

  /// The place no longer belongs to its name.
  mutating func forget(_ place: TreePlace) {
    marks.set(0, place)
    editors[place] = nil
  }

  @inline(__always) mutating func reset() {
    marks.reset()
    if !editors.isEmpty { editors.removeAll(keepingCapacity: editors.count < 16) }
  }
}

extension WriteBatch {
  @inline(never) func checkKeyType(
    _ type: ObjectIdentifier, _ use: KeyUse, _ table: String, _ place: TreePlace, _ check: KeyTypeCheck,
    describe: KeyTypeDescription?
  ) throws {
    // A migration in place deletes each row before it puts the replacement, so the table has keys of two types meanwhile.
    let mayBeMigrating = try keyTypes.hasDeleted(in: place) && slice(place).count() > 0
    if !mayBeMigrating {
      try recordKeyType(in: place)
      try check(try slice(place), try keyTypeRecord(of: table))
    }
    keyTypes.notePassed(type, use, in: place)
    let previous = keyTypes.editors[place]
    guard let describe, use == .put || (!mayBeMigrating && previous == nil) else { return }
    let isChecked = !mayBeMigrating || (previous?.type == type && previous?.isChecked == true)
    // If one of the present ends remains after the update, the migration has not finished.
    if !isChecked, previous?.isChecked == true { try recordKeyType(in: place, renews: true) }
    keyTypes.editors[place] = .init(table: table, type: type, use: use, isChecked: isChecked, describe: describe)
  }

  /// Called at the end of an update.
  @inline(__always) func recordKeyTypes() throws(DatabaseError) {
    guard !keyTypes.editors.isEmpty, isChanged else { return }
    // In a fixed order, so that equal updates make equal pages.
    for place in keyTypes.editors.keys.sorted(by: { ($0.packedID, $0.id.raw) < ($1.packedID, $1.id.raw) }) {
      try recordKeyType(in: place)
    }
  }

  /// A deletion adds no record, because it must work on a full disk. Nor does a type that may be wrong.
  func recordKeyType(in place: TreePlace, renews: Bool = false) throws(DatabaseError) {
    guard let editor = keyTypes.editors[place] else { return }
    let old = try keyTypeRecord(of: editor.table)
    guard old != nil || (editor.use == .put && editor.isChecked) else { return }
    let new = editor.describe(try slice(place), renews ? nil : old)
    if new != old { try setKeyTypeRecord(new, of: editor.table) }
  }

  func keyTypeRecord(of table: String) throws(DatabaseError) -> String? {
    try place(named: keyTypesTree).map(slice)?.record(of: table)
  }

  func setKeyTypeRecord(_ record: String?, of table: String) throws(DatabaseError) {
    guard let records = try record == nil ? place(named: keyTypesTree) : findOrCreateTree(keyTypesTree) else { return }
    try table.withNameBytes { (name) throws(DatabaseError) in
      guard let record else { return _ = try delete(name.bytes, in: records) }
      try record.withNameBytes { (record) throws(DatabaseError) in try put(name.bytes, record.bytes, in: records) }
    }
  }
}
