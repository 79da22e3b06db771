// The edits of tables.

import NeedletailBackend

extension Update {
  /// Inserts or replaces the row for `key`, and creates the table if it does not exist. O(log n).
  ///
  /// Throws `TableError` or `DatabaseError`, and then leaves the row unchanged. The error is of the kind `keyDecoding` if
  /// the table's keys were evidently written with other parts than `Key` has.
  public func put<Key, Value>(_ key: Key, _ value: Value, in table: Table<Key, Value>) throws {
    var encoder = KeyEncoder()
    key.encode(to: &encoder)
    try encoder.withKey(in: table.name) { key in
      let bytes: [UInt8]
      do { bytes = try table.codec.encode(value) } catch {
        throw TableError(.valueEncoding, table.name, [UInt8](key), error)
      }
      let tree = try tree(table.name)
      try checkKeyType(of: table, in: tree)
      try put(key.bytes, bytes, in: tree)
    }
  }

  /// Inserts `key` into a table without values, such as an index.
  public func put<Key>(_ key: Key, in table: Table<Key, Void>) throws { try put(key, (), in: table) }

  @inline(__always) private func checkKeyType<Key, Value>(of table: Table<Key, Value>, in tree: TreeName) throws {
    guard mustTest(keyType: ObjectIdentifier(Key.self), in: tree) else { return }
    try checkStoredKeys(of: table, in: tree)
    notePassed(keyType: ObjectIdentifier(Key.self), in: tree)
  }

  /// Throws if neither the first nor the last stored key has the parts of `Key`. With keys of two types, the table could
  /// not be listed with either.
  @inline(never) private func checkStoredKeys<Key, Value>(of table: Table<Key, Value>, in tree: TreeName) throws {
    var cursor = try entryCursor(in: tree)
    var rejection: TableError?
    for isLast in [false, true] {
      // Damage elsewhere in the table does not concern this edit.
      guard (try? isLast ? cursor.last() : cursor.first()) == true, let stored = try? cursor.key else { return }
      do {
        _ = try KeyDecoder.decode(stored, acceptsAnyString: true) as Key
        return
      } catch let error as WrongParts {
        rejection = TableError(rejecting: Key.self, table.name, [UInt8](stored), error)
      } catch {
        return
      }
    }
    if let rejection { throw rejection }
  }

  /// Deletes the row for `key`. Returns false if there was none. O(log n). Throws `TableError` or `DatabaseError`.
  @discardableResult
  public func delete<Key, Value>(_ key: Key, in table: Table<Key, Value>) throws -> Bool {
    var encoder = KeyEncoder()
    key.encode(to: &encoder)
    return try encoder.withKey(in: table.name) { key in
      guard let tree = try existingTree(table.name) else { return false }
      return try delete(key.bytes, in: tree)
    }
  }

  /// Deletes the rows with keys from `from` (inclusive) to `to` (exclusive), and returns their number. Nil means no bound.
  ///
  /// Its cost depends on the number of pages, and not of rows. Throws `DatabaseError`, and tests the key type as `put` does.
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
    try checkKeyType(of: table, in: tree)
    return try range.withBounds { Int(clamping: try delete(lower: $0, upper: $1, in: tree)) }
  }
}
