// The edits of tables.

import NeedletailBackend

extension Update {
  /// Inserts or replaces the row for `key`, and creates the table if it does not exist. O(log n).
  ///
  /// Throws `TableError` or `DatabaseError`, and then leaves the row unchanged. The error is of the kind `keyDecoding` if
  /// the table's keys were written with other parts than `Key` has. Like all edits of tables, it throws `MigrationError`
  /// if the database has run migrations, and `migrate` has not been called on it.
  public func put<Key, Value>(_ key: Key, _ value: Value, in table: Table<Key, Value>) throws {
    var encoder = KeyEncoder()
    key.encode(to: &encoder)
    try encoder.withKey(in: table.name) { key in
      let bytes: [UInt8]
      do { bytes = try table.codec.encode(value) } catch {
        throw TableError(.valueEncoding, table.name, [UInt8](key), error)
      }
      let tree = try existingTree(table.name) ?? createTable(table.name, table.createsCompressed)
      try check(table, in: tree, for: .put)
      try putValue(key.bytes, bytes.span.bytes, in: tree)
    }
  }

  /// Inserts `key` into a table without values, such as an index.
  public func put<Key>(_ key: Key, in table: Table<Key, Void>) throws { try put(key, (), in: table) }

  @inline(__always) private func check<Key, Value>(_ table: Table<Key, Value>, in tree: TreeName, for use: KeyUse)
    throws
  {
    if mustCheck(keyType: ObjectIdentifier(Key.self), for: use, in: tree) { try check(Key.self, table.name, tree, use) }
  }

  @inline(never) private func check(_ type: any TableKey.Type, _ table: String, _ tree: TreeName, _ use: KeyUse) throws
  {
    try checkMigrations(beforeWriting: table)
    try checkKeyType(ObjectIdentifier(type), for: use, in: tree) {
      try KeyLayout.check(type, table, $0, $1)
    } describe: {
      KeyLayout.record(type, $0, old: $1)
    }
  }

  @inline(never) private func createTable(_ name: String, _ isCompressed: Bool) throws -> TreeName {
    try checkMigrations(beforeWriting: name)
    return try anyTree(name, createsCompressed: isCompressed)
  }

  /// Deletes the row for `key`. Returns false if there was none. O(log n). Throws `TableError` or `DatabaseError`.
  @discardableResult
  public func delete<Key, Value>(_ key: Key, in table: Table<Key, Value>) throws -> Bool {
    var encoder = KeyEncoder()
    key.encode(to: &encoder)
    return try encoder.withKey(in: table.name) { key in
      guard let tree = try existingTree(table.name) else { return false }
      try check(table, in: tree, for: .delete)
      return try delete(key.bytes, in: tree)
    }
  }

  /// Deletes the stored row whose key or value could not be decoded. Returns false if it is gone, or the error is of another
  /// kind. Throws `MigrationError` or `DatabaseError`.
  @discardableResult
  public func deleteRow(of error: TableError) throws -> Bool {
    guard error.kind == .keyDecoding || error.kind == .valueDecoding, let tree = try existingTree(error.table) else {
      return false
    }
    // To a program that lacks a migration, healthy rows do not decode.
    try checkMigrations(beforeWriting: error.table)
    return try delete(error.key, in: tree)
  }

  /// Deletes the rows with keys from `from` (inclusive) to `to` (exclusive), and returns their number. Nil means no bound.
  ///
  /// Its cost depends on the number of pages, and not of rows. Throws `TableError` or `DatabaseError`.
  @discardableResult
  public func delete<Key, Value>(in table: Table<Key, Value>, from: Key?, to: Key?) throws -> Int {
    try delete(table, RowRange(from: from, to: to))
  }

  /// Deletes the rows whose keys have `prefix` as their first part, and a second part from `from` (inclusive) to `to`
  /// (exclusive). Returns their number.
  @discardableResult
  public func delete<First, Second, Value>(
    in table: Table<Pair<First, Second>, Value>, prefix: First, from: Second? = nil, to: Second? = nil
  ) throws -> Int {
    try delete(table, RowRange(first: prefix, from: from, to: to))
  }

  /// The same for keys of three parts. `from` and `to` bound the middle part.
  @_disfavoredOverload @discardableResult
  public func delete<First, Second, Third, Value>(
    in table: Table<Pair<First, Pair<Second, Third>>, Value>, prefix: First, from: Second? = nil, to: Second? = nil
  ) throws -> Int {
    try delete(table, RowRange(first: prefix, secondFrom: from, to: to))
  }

  /// Deletes the rows whose keys begin with the bytes of `prefix`, and returns their number.
  @discardableResult
  public func delete<Key: Collection, Value>(in table: Table<Key, Value>, prefix: Key) throws -> Int {
    try delete(table, RowRange(prefix: prefix))
  }

  /// Bounds of another type can select anything. All small `Int64` keys begin with the bytes of the `Int32` 0.
  private func delete<Key, Value>(_ table: Table<Key, Value>, _ range: RowRange) throws -> Int {
    guard let tree = try existingTree(table.name) else { return 0 }
    try check(table, in: tree, for: .delete)
    return try range.withBounds { Int(clamping: try delete(lower: $0, upper: $1, in: tree)) }
  }
}
