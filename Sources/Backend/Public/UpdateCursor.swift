// Scan and change in one transaction: a cursor over what an update has made of a tree so far.

/// A cursor over a tree inside an update. It starts unpositioned and moves in key order, in both directions.
///
/// The cursor tracks its position by key, so it stays valid across any edit in the same update. If its entry is
/// deleted, `next` and `previous` move to the neighbouring entries without skipping any. A step costs amortised O(1);
/// the first step after an edit costs O(log n).
public struct UpdateCursor: ~Copyable, ~Escapable {
  private let batch: WriteBatch
  private let tree: TreeName
  private var cursor: EntryCursor
  /// The key it is at; empty: nowhere.
  private var place: [UInt8] = []
  /// `batch.edits` when `cursor` came to the entry of `place`: as long as that is the count, it is there. Else nil.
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
    let home = try batch.place(of: tree)
    return try home.withKey(place.span.bytes) { (key) throws(DatabaseError) in
      try batch.edit(isDeletion: true) { () throws(DatabaseError) in try batch.delete(home.id, key) }
    }
  }

  /// Replaces the current value. Returns false, and changes nothing, if the cursor is not on an entry. Throws
  /// `valueLength` or `noSpace`.
  @discardableResult
  public func put(_ value: RawSpan) throws(DatabaseError) -> Bool {
    guard try isAtEntry() else { return false }
    let home = try batch.place(of: tree)
    try home.withKey(place.span.bytes) { (key) throws(DatabaseError) in
      try value.withUnsafeBytes { (value) throws(DatabaseError) in
        try batch.edit { () throws(DatabaseError) in try batch.put(home.id, key, value) }
      }
    }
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
    return try arrive(isBack() ? cursor.next() : cursor.isValid)
  }

  /// Moves to the previous entry. If there is none, returns false and leaves the cursor unpositioned.
  @_lifetime(self: copy self)
  public mutating func previous() throws(DatabaseError) -> Bool {
    guard !place.isEmpty else { return false }
    _ = try isBack()
    return try arrive(cursor.isValid ? cursor.previous() : cursor.last())
  }

  /// `cursor` knows the tree as it is. Where it stands counts for nothing until it arrives: an error may come between.
  @_lifetime(self: copy self)
  private mutating func refresh() throws(DatabaseError) {
    let isFresh = arrival == batch.edits || mutant(.cursorIgnoresEdits) && arrival != nil
    arrival = nil
    if !isFresh { cursor = try batch.cursor(tree) }
  }

  /// `cursor` is at the first entry that is not before `place`, and whether it is that of `place`.
  @_lifetime(self: copy self)
  private mutating func isBack() throws(DatabaseError) -> Bool {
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
