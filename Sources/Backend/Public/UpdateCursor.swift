// A cursor for scanning and editing in one write transaction.

/// A cursor over a tree inside an update. It starts unpositioned and moves in key order, in both directions.
///
/// The cursor tracks its position by key, so it stays valid across any edit in the same update. If its entry is
/// deleted, `next` and `previous` move to the neighbouring entries without skipping any. A step costs amortised O(1);
/// the first step after an edit costs O(log n).
public struct UpdateCursor: ~Copyable, ~Escapable {
  private let batch: WriteBatch
  private let tree: TreeName
  private var cursor: EntryCursor
  /// The current key, or empty if the cursor is unpositioned.
  private var place: [UInt8] = []
  /// The value of `batch.edits` when `cursor` moved to the current key, or nil. `cursor` is valid while the count is
  /// unchanged.
  private var arrival: UInt64?

  @_lifetime(immortal)
  fileprivate init(_ batch: WriteBatch, _ tree: TreeName) throws(DatabaseError) {
    cursor = try batch.cursor(tree)
    self.batch = batch
    self.tree = tree
  }

  // MARK: The entry

  /// Returns the current key, or nil if the cursor is unpositioned or its entry was deleted. Valid until the cursor
  /// moves.
  @_lifetime(borrow self)
  public func key() throws(DatabaseError) -> RawSpan? {
    guard try isAtEntry() else { return nil }
    return _overrideLifetime(place.span.bytes, borrowing: self)
  }

  /// Returns a copy of the current value, or nil if the cursor is not on an entry.
  public func value() throws(DatabaseError) -> [UInt8]? {
    if arrival == batch.edits { return try [UInt8](cursor.value) }
    let home = try batch.place(of: tree)
    return try home.withKey(place.span.bytes) { (key) throws(DatabaseError) in
      try batch.get(home.id, key).map { [UInt8]($0) }
    }
  }

  private func isAtEntry() throws(DatabaseError) -> Bool {
    if arrival == batch.edits { return true }
    let home = try batch.place(of: tree)
    return try home.withKey(place.span.bytes) { (key) throws(DatabaseError) in try batch.get(home.id, key) != nil }
  }

  /// Deletes the current entry and leaves the cursor between its neighbours. Returns false if there is no entry.
  @discardableResult
  public func delete() throws(DatabaseError) -> Bool {
    try batch.delete(place.span.bytes, in: batch.place(of: tree))
  }

  /// Replaces the current value. Returns false, and changes nothing, if the cursor is not on an entry. Throws
  /// `valueLength` or `noSpace`.
  @discardableResult
  public func put(_ value: RawSpan) throws(DatabaseError) -> Bool {
    guard try isAtEntry() else { return false }
    try batch.put(place.span.bytes, value, in: batch.place(of: tree))
    return true
  }

  // MARK: Moving

  /// Moves to the first entry whose key is not less than `key`. Returns false if there is none.
  @_lifetime(self: copy self)
  public mutating func seek(_ key: RawSpan) throws(DatabaseError) -> Bool {
    try refresh()
    return try arrive(key.withUnsafeBytes { (key) throws(DatabaseError) in try cursor.seek(key) })
  }
  /// Moves to the first entry. Returns false if the tree is empty. O(log n). Throws `corrupt`.
  @_lifetime(self: copy self)
  public mutating func first() throws(DatabaseError) -> Bool {
    try refresh()
    return try arrive(cursor.first())
  }
  /// Moves to the last entry. Returns false if the tree is empty. O(log n). Throws `corrupt`.
  @_lifetime(self: copy self)
  public mutating func last() throws(DatabaseError) -> Bool {
    try refresh()
    return try arrive(cursor.last())
  }

  /// Moves to the next entry. If there is none, returns false and leaves the cursor unpositioned.
  @_lifetime(self: copy self)
  public mutating func next() throws(DatabaseError) -> Bool {
    guard !place.isEmpty else { return false }
    return try arrive(seekCurrentKey() ? cursor.next() : cursor.isValid)
  }

  /// Moves to the previous entry. If there is none, returns false and leaves the cursor unpositioned.
  @_lifetime(self: copy self)
  public mutating func previous() throws(DatabaseError) -> Bool {
    guard !place.isEmpty else { return false }
    _ = try seekCurrentKey()
    return try arrive(cursor.isValid ? cursor.previous() : cursor.last())
  }

  /// Recreates `cursor` if the batch has been edited. Also clears `arrival` until `arrive` sets it again, because the
  /// move in between may throw.
  @_lifetime(self: copy self)
  private mutating func refresh() throws(DatabaseError) {
    let isFresh = arrival == batch.edits || mutant(.cursorIgnoresEdits) && arrival != nil
    arrival = nil
    if !isFresh { cursor = try batch.cursor(tree) }
  }

  /// Moves `cursor` to the first entry not less than the current key. Returns whether that entry has the current key.
  @_lifetime(self: copy self)
  private mutating func seekCurrentKey() throws(DatabaseError) -> Bool {
    if arrival == batch.edits || mutant(.cursorIgnoresEdits) && arrival != nil {
      arrival = nil
      return true
    }
    try refresh()
    let place = place
    let found = try place.span.bytes.withUnsafeBytes { (key) throws(DatabaseError) in try cursor.seek(key) }
    guard found else { return false }
    return try cursor.key.elementsEqual(place)
  }

  @_lifetime(self: copy self)
  private mutating func arrive(_ found: Bool) throws(DatabaseError) -> Bool {
    guard found else {
      place.removeAll(keepingCapacity: true)
      return false
    }
    let key = try cursor.key
    place.removeAll(keepingCapacity: true)
    place.append(contentsOf: key)
    arrival = batch.edits
    return true
  }
}

extension Update {
  /// Returns a cursor that sees this update's changes. Any number of cursors can be used together with other edits.
  @_lifetime(borrow self)
  public func cursor(in tree: TreeName) throws(DatabaseError) -> UpdateCursor {
    _overrideLifetime(try UpdateCursor(batch, tree), borrowing: self)
  }
}
