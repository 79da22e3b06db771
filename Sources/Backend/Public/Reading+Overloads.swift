// `String` and `[UInt8]` forms of the read calls. A string stands for its UTF-8 bytes, which are borrowed, not copied.
//
// The overloads are disfavoured so that a call that compiled without them, such as one to a program's own extension,
// keeps its meaning.

extension Tree {
  /// Returns the value for the UTF-8 bytes of `key` as a view into the mapped file, or nil if the key is absent.
  @_disfavoredOverload @_lifetime(copy self)
  public func get(_ key: String) throws(DatabaseError) -> RawSpan? {
    try get(key.utf8.span.bytes)
  }

  /// Returns the value for `key` as a view into the mapped file, or nil if the key is absent.
  @_disfavoredOverload @_lifetime(copy self)
  public func get(_ key: [UInt8]) throws(DatabaseError) -> RawSpan? {
    try get(key.span.bytes)
  }

  /// Returns whether the tree has the UTF-8 bytes of `key`.
  @_disfavoredOverload
  public func contains(_ key: String) throws(DatabaseError) -> Bool {
    try contains(key.utf8.span.bytes)
  }

  /// Returns whether the tree has `key`.
  @_disfavoredOverload
  public func contains(_ key: [UInt8]) throws(DatabaseError) -> Bool {
    try contains(key.span.bytes)
  }

  /// Returns the number of entries whose key is less than the UTF-8 bytes of `key`.
  @_disfavoredOverload
  public func rank(of key: String) throws(DatabaseError) -> UInt64 {
    try rank(of: key.utf8.span.bytes)
  }

  /// Returns the number of entries whose key is less than `key`.
  @_disfavoredOverload
  public func rank(of key: [UInt8]) throws(DatabaseError) -> UInt64 {
    try rank(of: key.span.bytes)
  }

  /// Returns the entries whose keys begin with the UTF-8 bytes of `prefix`.
  @_disfavoredOverload @_lifetime(copy self)
  public func entries(withPrefix prefix: String, reversed: Bool = false, limit: Int = .max) throws(DatabaseError)
    -> Entries
  {
    try entries(withPrefix: prefix.utf8.span.bytes, reversed: reversed, limit: limit)
  }

  /// Returns the entries whose keys begin with `prefix`.
  @_disfavoredOverload @_lifetime(copy self)
  public func entries(withPrefix prefix: [UInt8], reversed: Bool = false, limit: Int = .max) throws(DatabaseError)
    -> Entries
  {
    try entries(withPrefix: prefix.span.bytes, reversed: reversed, limit: limit)
  }

  /// Returns the entries with keys from `from` (inclusive) to `to` (exclusive, or nil for no bound), as UTF-8 bytes.
  @_disfavoredOverload @_lifetime(copy self)
  public func entries(from: String, to: String?, reversed: Bool = false, limit: Int = .max) throws(DatabaseError)
    -> Entries
  {
    guard let to else { return try entries(from: from.utf8.span.bytes, to: nil, reversed: reversed, limit: limit) }
    return try entries(from: from.utf8.span.bytes, to: to.utf8.span.bytes, reversed: reversed, limit: limit)
  }

  /// Returns the entries with keys from `from` (inclusive) to `to` (exclusive, or nil for no bound).
  @_disfavoredOverload @_lifetime(copy self)
  public func entries(from: [UInt8], to: [UInt8]?, reversed: Bool = false, limit: Int = .max) throws(DatabaseError)
    -> Entries
  {
    guard let to else { return try entries(from: from.span.bytes, to: nil, reversed: reversed, limit: limit) }
    return try entries(from: from.span.bytes, to: to.span.bytes, reversed: reversed, limit: limit)
  }
}

extension TreeCursor {
  /// Moves to the first entry whose key is not less than the UTF-8 bytes of `key`. Returns false if there is none.
  @_disfavoredOverload @_lifetime(self: copy self)
  public mutating func seek(_ key: String) throws(DatabaseError) -> Bool {
    try seek(key.utf8.span.bytes)
  }

  /// Moves to the first entry whose key is not less than `key`. Returns false if there is none.
  @_disfavoredOverload @_lifetime(self: copy self)
  public mutating func seek(_ key: [UInt8]) throws(DatabaseError) -> Bool {
    try seek(key.span.bytes)
  }
}

extension KeyList {
  /// Appends a copy of the UTF-8 bytes of `key`.
  @_disfavoredOverload
  public mutating func append(_ key: String) {
    append(key.utf8.span.bytes)
  }

  /// Appends a copy of `key`.
  @_disfavoredOverload
  public mutating func append(_ key: [UInt8]) {
    append(key.span.bytes)
  }
}
