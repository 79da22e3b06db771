// The reads of tables that need no values. They select rows as `rows` does.

extension TableReader where Self: ~Copyable & ~Escapable {
  /// Returns the keys of the rows that `rows(in:from:to:after:reversed:limit:)` would return. It decodes no value, so it
  /// also works if the codec would reject one. Throws `TableError` or `DatabaseError`.
  @inlinable public func keys<Key, Value>(
    in table: Table<Key, Value>, from: Key? = nil, to: Key? = nil, after: Key? = nil, reversed: Bool = false,
    limit: Int = .max
  ) throws -> [Key] {
    try keys(table, RowRange(from: from, to: to).page(after: after, reversed, limit))
  }

  /// Returns the keys that have `prefix` as their first part, and a second part from `from` (inclusive) to `to`
  /// (exclusive).
  @inlinable public func keys<First, Second, Value>(
    in table: Table<Pair<First, Second>, Value>, prefix: First, from: Second? = nil, to: Second? = nil,
    after: Second? = nil, reversed: Bool = false, limit: Int = .max
  ) throws -> [Pair<First, Second>] {
    try keys(
      table, RowRange(first: prefix, from: from, to: to).page(after: after.map { Pair(prefix, $0) }, reversed, limit))
  }

  /// The same for keys of three parts. `from` and `to` bound the middle part.
  @_disfavoredOverload @inlinable public func keys<First, Second, Third, Value>(
    in table: Table<Pair<First, Pair<Second, Third>>, Value>, prefix: First, from: Second? = nil, to: Second? = nil,
    after: Pair<Second, Third>? = nil, reversed: Bool = false, limit: Int = .max
  ) throws -> [Pair<First, Pair<Second, Third>>] {
    try keys(
      table,
      RowRange(first: prefix, secondFrom: from, to: to).page(after: after.map { Pair(prefix, $0) }, reversed, limit))
  }

  /// Returns the keys that begin with the bytes of `prefix`, in a table whose keys are strings or byte arrays.
  @inlinable public func keys<Key: Collection, Value>(
    in table: Table<Key, Value>, prefix: Key, after: Key? = nil, reversed: Bool = false, limit: Int = .max
  ) throws -> [Key] {
    try keys(table, RowRange(prefix: prefix).page(after: after, reversed, limit))
  }

  @inlinable func keys<Key, Value>(_ table: Table<Key, Value>, _ range: RowRange) throws -> [Key] {
    var keys: [Key] = []
    try range.scan(table.name, Key.self, in: self, readsValues: false) { key, _ in keys.append(try table.key(key)) }
    return keys
  }

  /// Returns the number of rows with keys from `from` (inclusive) to `to` (exclusive), without reading them. O(log n).
  @_disfavoredOverload public func count<Key, Value>(in table: Table<Key, Value>, from: Key? = nil, to: Key? = nil)
    throws -> Int
  {
    try RowRange(from: from, to: to).count(table, in: self)
  }

  /// Returns the number of rows whose keys have `prefix` as their first part, and a second part from `from` (inclusive)
  /// to `to` (exclusive). O(log n).
  public func count<First, Second, Value>(
    in table: Table<Pair<First, Second>, Value>, prefix: First, from: Second? = nil, to: Second? = nil
  ) throws -> Int {
    try RowRange(first: prefix, from: from, to: to).count(table, in: self)
  }

  /// The same for keys of three parts. `from` and `to` bound the middle part.
  @_disfavoredOverload public func count<First, Second, Third, Value>(
    in table: Table<Pair<First, Pair<Second, Third>>, Value>, prefix: First, from: Second? = nil, to: Second? = nil
  ) throws -> Int {
    try RowRange(first: prefix, secondFrom: from, to: to).count(table, in: self)
  }

  /// Returns the number of rows whose keys begin with the bytes of `prefix`. O(log n).
  public func count<Key: Collection, Value>(in table: Table<Key, Value>, prefix: Key) throws -> Int {
    try RowRange(prefix: prefix).count(table, in: self)
  }
}
