// The edits of tables.

import NeedletailBackend

extension Update {
  /// Inserts or replaces the row for `key`, and creates the table if it does not exist. O(log n).
  ///
  /// Throws `TableError` or `DatabaseError`, and then leaves the row unchanged.
  public func put<Key, Value>(_ key: Key, _ value: Value, in table: Table<Key, Value>) throws {
    var encoder = KeyEncoder()
    key.encode(to: &encoder)
    try encoder.withKey(in: table.name) { key in
      let bytes: [UInt8]
      do { bytes = try table.codec.encode(value) } catch {
        throw TableError(.valueEncoding, table.name, [UInt8](key), error)
      }
      try put(key.bytes, bytes, in: tree(table.name))
    }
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
}
