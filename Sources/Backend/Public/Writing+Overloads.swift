// `String` and `[UInt8]` forms of the update calls. A string stands for its UTF-8 bytes, which are borrowed, not copied.
//
// The overloads are disfavoured so that a call that compiled without them, such as one to a program's own extension,
// keeps its meaning.

extension Update {
  /// Sets the UTF-8 bytes of `key` to the UTF-8 bytes of `value`.
  @_disfavoredOverload
  public func put(_ key: String, _ value: String, in tree: TreeName) throws(DatabaseError) {
    try put(key.utf8.span.bytes, value.utf8.span.bytes, in: tree)
  }

  /// Sets the UTF-8 bytes of `key` to `value`.
  @_disfavoredOverload
  public func put(_ key: String, _ value: [UInt8], in tree: TreeName) throws(DatabaseError) {
    try put(key.utf8.span.bytes, value.span.bytes, in: tree)
  }

  /// Sets the UTF-8 bytes of `key` to `value`.
  @_disfavoredOverload
  public func put(_ key: String, _ value: RawSpan, in tree: TreeName) throws(DatabaseError) {
    try put(key.utf8.span.bytes, value, in: tree)
  }

  /// Sets `key` to the UTF-8 bytes of `value`.
  @_disfavoredOverload
  public func put(_ key: [UInt8], _ value: String, in tree: TreeName) throws(DatabaseError) {
    try put(key.span.bytes, value.utf8.span.bytes, in: tree)
  }

  /// Sets `key` to `value`.
  @_disfavoredOverload
  public func put(_ key: [UInt8], _ value: [UInt8], in tree: TreeName) throws(DatabaseError) {
    try put(key.span.bytes, value.span.bytes, in: tree)
  }

  /// Sets `key` to `value`.
  @_disfavoredOverload
  public func put(_ key: [UInt8], _ value: RawSpan, in tree: TreeName) throws(DatabaseError) {
    try put(key.span.bytes, value, in: tree)
  }

  /// Sets `key` to the UTF-8 bytes of `value`.
  @_disfavoredOverload
  public func put(_ key: RawSpan, _ value: String, in tree: TreeName) throws(DatabaseError) {
    try put(key, value.utf8.span.bytes, in: tree)
  }

  /// Sets `key` to `value`.
  @_disfavoredOverload
  public func put(_ key: RawSpan, _ value: [UInt8], in tree: TreeName) throws(DatabaseError) {
    try put(key, value.span.bytes, in: tree)
  }

  /// Appends the UTF-8 bytes of `key` with the UTF-8 bytes of `value` after the last key of `tree`.
  @_disfavoredOverload
  public func append(_ key: String, _ value: String, in tree: TreeName) throws(DatabaseError) {
    try append(key.utf8.span.bytes, value.utf8.span.bytes, in: tree)
  }

  /// Appends the UTF-8 bytes of `key` with `value` after the last key of `tree`.
  @_disfavoredOverload
  public func append(_ key: String, _ value: [UInt8], in tree: TreeName) throws(DatabaseError) {
    try append(key.utf8.span.bytes, value.span.bytes, in: tree)
  }

  /// Appends the UTF-8 bytes of `key` with `value` after the last key of `tree`.
  @_disfavoredOverload
  public func append(_ key: String, _ value: RawSpan, in tree: TreeName) throws(DatabaseError) {
    try append(key.utf8.span.bytes, value, in: tree)
  }

  /// Appends `key` with the UTF-8 bytes of `value` after the last key of `tree`.
  @_disfavoredOverload
  public func append(_ key: [UInt8], _ value: String, in tree: TreeName) throws(DatabaseError) {
    try append(key.span.bytes, value.utf8.span.bytes, in: tree)
  }

  /// Appends `key` with `value` after the last key of `tree`.
  @_disfavoredOverload
  public func append(_ key: [UInt8], _ value: [UInt8], in tree: TreeName) throws(DatabaseError) {
    try append(key.span.bytes, value.span.bytes, in: tree)
  }

  /// Appends `key` with `value` after the last key of `tree`.
  @_disfavoredOverload
  public func append(_ key: [UInt8], _ value: RawSpan, in tree: TreeName) throws(DatabaseError) {
    try append(key.span.bytes, value, in: tree)
  }

  /// Appends `key` with the UTF-8 bytes of `value` after the last key of `tree`.
  @_disfavoredOverload
  public func append(_ key: RawSpan, _ value: String, in tree: TreeName) throws(DatabaseError) {
    try append(key, value.utf8.span.bytes, in: tree)
  }

  /// Appends `key` with `value` after the last key of `tree`.
  @_disfavoredOverload
  public func append(_ key: RawSpan, _ value: [UInt8], in tree: TreeName) throws(DatabaseError) {
    try append(key, value.span.bytes, in: tree)
  }

  /// Deletes the entry for the UTF-8 bytes of `key`. Returns false if it was absent.
  @_disfavoredOverload @discardableResult
  public func delete(_ key: String, in tree: TreeName) throws(DatabaseError) -> Bool {
    try delete(key.utf8.span.bytes, in: tree)
  }

  /// Deletes the entry for `key`. Returns false if it was absent.
  @_disfavoredOverload @discardableResult
  public func delete(_ key: [UInt8], in tree: TreeName) throws(DatabaseError) -> Bool {
    try delete(key.span.bytes, in: tree)
  }

  /// Deletes the keys from `from` (inclusive) to `to` (exclusive), as UTF-8 bytes, and returns their number.
  @_disfavoredOverload @discardableResult
  public func delete(from: String, to: String, in tree: TreeName) throws(DatabaseError) -> UInt64 {
    try delete(from: from.utf8.span.bytes, to: to.utf8.span.bytes, in: tree)
  }

  /// Deletes the keys from `from` (inclusive) to `to` (exclusive) and returns their number.
  @_disfavoredOverload @discardableResult
  public func delete(from: [UInt8], to: [UInt8], in tree: TreeName) throws(DatabaseError) -> UInt64 {
    try delete(from: from.span.bytes, to: to.span.bytes, in: tree)
  }

  /// Returns a copy of the value for the UTF-8 bytes of `key`, including this update's changes, or nil.
  @_disfavoredOverload
  public func get(_ key: String, in tree: TreeName) throws(DatabaseError) -> [UInt8]? {
    try get(key.utf8.span.bytes, in: tree)
  }

  /// Returns a copy of the value for `key`, including this update's changes, or nil.
  @_disfavoredOverload
  public func get(_ key: [UInt8], in tree: TreeName) throws(DatabaseError) -> [UInt8]? {
    try get(key.span.bytes, in: tree)
  }

  /// Returns whether the tree has the UTF-8 bytes of `key`, including this update's changes.
  @_disfavoredOverload
  public func contains(_ key: String, in tree: TreeName) throws(DatabaseError) -> Bool {
    try contains(key.utf8.span.bytes, in: tree)
  }

  /// Returns whether the tree has `key`, including this update's changes.
  @_disfavoredOverload
  public func contains(_ key: [UInt8], in tree: TreeName) throws(DatabaseError) -> Bool {
    try contains(key.span.bytes, in: tree)
  }

  /// Returns the number of entries whose key is less than the UTF-8 bytes of `key`.
  @_disfavoredOverload
  public func rank(of key: String, in tree: TreeName) throws(DatabaseError) -> UInt64 {
    try rank(of: key.utf8.span.bytes, in: tree)
  }

  /// Returns the number of entries whose key is less than `key`.
  @_disfavoredOverload
  public func rank(of key: [UInt8], in tree: TreeName) throws(DatabaseError) -> UInt64 {
    try rank(of: key.span.bytes, in: tree)
  }
}

extension UpdateCursor {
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

  /// Replaces the current value with the UTF-8 bytes of `value`. Returns false if the cursor is not on an entry.
  @_disfavoredOverload @discardableResult
  public func put(_ value: String) throws(DatabaseError) -> Bool {
    try put(value.utf8.span.bytes)
  }

  /// Replaces the current value with `value`. Returns false if the cursor is not on an entry.
  @_disfavoredOverload @discardableResult
  public func put(_ value: [UInt8]) throws(DatabaseError) -> Bool {
    try put(value.span.bytes)
  }
}
