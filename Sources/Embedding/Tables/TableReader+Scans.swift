// The scans of tables. `rows` returns an array, and its twin `forEach` holds one row at a time.

extension TableReader where Self: ~Copyable & ~Escapable {
  /// Returns the rows of a table, or of a range of its keys, in key order. Throws `TableError` or `DatabaseError`.
  ///
  /// - Parameters:
  ///   - table: The table to read. If it does not exist, the result is empty.
  ///   - from: The lower bound, which is included.
  ///   - to: The upper bound, which is excluded.
  ///   - after: The last key of the previous page. The result begins with the next row in the scan's direction.
  ///   - reversed: Whether to begin with the greatest key. The bounds keep their meaning.
  ///   - limit: The maximum number of rows.
  @inlinable public func rows<Key, Value>(
    in table: Table<Key, Value>, from: Key? = nil, to: Key? = nil, after: Key? = nil, reversed: Bool = false,
    limit: Int = .max
  ) throws -> [(key: Key, value: Value)] {
    try rows(table, RowRange(from: from, to: to).page(after: after, reversed, limit))
  }

  /// Returns the rows whose keys have exactly `prefix` as their first part.
  ///
  /// `after` is the second part of the previous page's last key. The other parameters are as in
  /// `rows(in:from:to:after:reversed:limit:)`.
  @inlinable public func rows<First, Second, Value>(
    in table: Table<Pair<First, Second>, Value>, prefix: First, after: Second? = nil, reversed: Bool = false,
    limit: Int = .max
  ) throws -> [(key: Pair<First, Second>, value: Value)] {
    try rows(table, RowRange(first: prefix).page(after: after.map { Pair(prefix, $0) }, reversed, limit))
  }

  /// Returns the rows whose keys have `prefix` as their first part, and a second part from `from` (inclusive) to `to`
  /// (exclusive).
  @_disfavoredOverload @inlinable public func rows<First, Second, Value>(
    in table: Table<Pair<First, Second>, Value>, prefix: First, from: Second? = nil, to: Second? = nil,
    after: Second? = nil, reversed: Bool = false, limit: Int = .max
  ) throws -> [(key: Pair<First, Second>, value: Value)] {
    try rows(
      table, RowRange(first: prefix, from: from, to: to).page(after: after.map { Pair(prefix, $0) }, reversed, limit))
  }

  /// The same for keys of three parts, such as an index's status, date and ID. `from` and `to` bound the middle part.
  @_disfavoredOverload @inlinable public func rows<First, Second, Third, Value>(
    in table: Table<Pair<First, Pair<Second, Third>>, Value>, prefix: First, from: Second? = nil, to: Second? = nil,
    after: Pair<Second, Third>? = nil, reversed: Bool = false, limit: Int = .max
  ) throws -> [(key: Pair<First, Pair<Second, Third>>, value: Value)] {
    try rows(
      table,
      RowRange(first: prefix, secondFrom: from, to: to).page(after: after.map { Pair(prefix, $0) }, reversed, limit))
  }

  /// Returns the rows whose keys begin with the bytes of `prefix`, in a table whose keys are strings or byte arrays.
  ///
  /// The other parameters are as in `rows(in:from:to:after:reversed:limit:)`.
  @inlinable public func rows<Key: Collection, Value>(
    in table: Table<Key, Value>, prefix: Key, after: Key? = nil, reversed: Bool = false, limit: Int = .max
  ) throws -> [(key: Key, value: Value)] {
    try rows(table, RowRange(prefix: prefix).page(after: after, reversed, limit))
  }

  /// Calls `body` with each row that `rows(in:from:to:after:reversed:limit:)` would return. Rethrows its errors.
  ///
  /// In an update, `body` may put and delete rows. The scan then continues after the current key, so it also visits the
  /// rows that `body` has put ahead of it.
  @inlinable public func forEach<Key, Value>(
    in table: Table<Key, Value>, from: Key? = nil, to: Key? = nil, after: Key? = nil, reversed: Bool = false,
    limit: Int = .max, _ body: (_ key: Key, _ value: Value) throws -> Void
  ) throws {
    try forEach(table, RowRange(from: from, to: to).page(after: after, reversed, limit), body)
  }

  /// Calls `body` with each row whose key has exactly `prefix` as its first part. In an update, `body` may edit rows.
  @inlinable public func forEach<First, Second, Value>(
    in table: Table<Pair<First, Second>, Value>, prefix: First, after: Second? = nil, reversed: Bool = false,
    limit: Int = .max, _ body: (_ key: Pair<First, Second>, _ value: Value) throws -> Void
  ) throws {
    try forEach(table, RowRange(first: prefix).page(after: after.map { Pair(prefix, $0) }, reversed, limit), body)
  }

  /// Calls `body` with each row whose key has `prefix` as its first part, and a second part from `from` (inclusive) to
  /// `to` (exclusive). In an update, `body` may edit rows.
  @_disfavoredOverload @inlinable public func forEach<First, Second, Value>(
    in table: Table<Pair<First, Second>, Value>, prefix: First, from: Second? = nil, to: Second? = nil,
    after: Second? = nil, reversed: Bool = false, limit: Int = .max,
    _ body: (_ key: Pair<First, Second>, _ value: Value) throws -> Void
  ) throws {
    try forEach(
      table, RowRange(first: prefix, from: from, to: to).page(after: after.map { Pair(prefix, $0) }, reversed, limit),
      body)
  }

  /// The same for keys of three parts. `from` and `to` bound the middle part.
  @_disfavoredOverload @inlinable public func forEach<First, Second, Third, Value>(
    in table: Table<Pair<First, Pair<Second, Third>>, Value>, prefix: First, from: Second? = nil, to: Second? = nil,
    after: Pair<Second, Third>? = nil, reversed: Bool = false, limit: Int = .max,
    _ body: (_ key: Pair<First, Pair<Second, Third>>, _ value: Value) throws -> Void
  ) throws {
    try forEach(
      table,
      RowRange(first: prefix, secondFrom: from, to: to).page(after: after.map { Pair(prefix, $0) }, reversed, limit),
      body)
  }

  /// Calls `body` with each row whose key begins with the bytes of `prefix`. In an update, `body` may edit rows.
  @inlinable public func forEach<Key: Collection, Value>(
    in table: Table<Key, Value>, prefix: Key, after: Key? = nil, reversed: Bool = false, limit: Int = .max,
    _ body: (_ key: Key, _ value: Value) throws -> Void
  ) throws {
    try forEach(table, RowRange(prefix: prefix).page(after: after, reversed, limit), body)
  }

  @inlinable func rows<Key, Value>(_ table: Table<Key, Value>, _ range: RowRange) throws -> [(key: Key, value: Value)] {
    var rows: [(key: Key, value: Value)] = []
    try range.scan(table.name, Key.self, in: self) { rows.append(try table.row(key: $0, value: $1)) }
    return rows
  }

  @inlinable func forEach<Key, Value>(
    _ table: Table<Key, Value>, _ range: RowRange, _ body: (Key, Value) throws -> Void
  ) throws {
    try range.scan(table.name, Key.self, in: self) {
      let row = try table.row(key: $0, value: $1)
      try body(row.key, row.value)
    }
  }
}
