// A cursor for scanning and editing in one write transaction.

/// A cursor over a tree inside an update. It starts unpositioned and moves in key order, in both directions.
///
/// The cursor tracks its position by key, so it stays valid across any edit in the same update. If its entry is
/// deleted, `next` and `previous` move to the neighbouring entries without skipping any. A step costs amortised O(1),
/// also after the cursor's own `put` or `delete`. The first step after any other edit costs O(log n).
public struct UpdateCursor: ~Copyable, ~Escapable {
  private let batch: WriteBatch
  private let tree: TreeName
  private var cursor: EntryCursor
  /// The current key, or empty if the cursor is unpositioned.
  private var place: [UInt8] = []
  /// The value of `batch.edits` when `cursor` moved to the current key, or nil. `cursor` is valid while the count is
  /// unchanged.
  private var arrival: UInt64?
  private let number: UInt64

  @_lifetime(immortal)
  fileprivate init(_ batch: WriteBatch, _ tree: TreeName) throws(DatabaseError) {
    cursor = try batch.cursor(tree)
    self.batch = batch
    self.tree = tree
    number = batch.cursorEdit.takeNumber()
  }

  // MARK: The entry

  #if !THREAD_SANITIZER
    /// Returns the current key, or nil if the cursor is unpositioned or its entry was deleted. Valid until the cursor
    /// moves.
    public var key: ViewCall<RawSpan> {
      @_lifetime(borrow self) @_transparent get {
        do { return ViewCall(try currentKey(), failure: nil) } catch {
          return ViewCall(nil, failure: ViewFailure(error))
        }
      }
      @_transparent nonmutating set {}
    }
  #endif

  @_lifetime(borrow self) @usableFromInline
  func currentKey() throws(DatabaseError) -> RawSpan? {
    guard try isAtEntry() else { return nil }
    return _overrideLifetime(place.span.bytes, borrowing: self)
  }

  /// Returns a copy of the current value, or nil if the cursor is not on an entry.
  public func value() throws(DatabaseError) -> [UInt8]? {
    if arrival == batch.edits { return try Allocation.array(of: cursor.value) }
    let home = try batch.place(of: tree)
    return try home.withKey(place.span.bytes) { (key) throws(DatabaseError) in
      try batch.get(home.id, key).map(Allocation.array)
    }
  }

  private func isAtEntry() throws(DatabaseError) -> Bool {
    if arrival == batch.edits { return true }
    let home = try batch.place(of: tree)
    return try home.withKey(place.span.bytes) { (key) throws(DatabaseError) in
      try batch.view(home.id).contains(key)
    }
  }

  /// Deletes the current entry and leaves the cursor between its neighbours. Returns false if there is no entry.
  @discardableResult
  public func delete() throws(DatabaseError) -> Bool {
    guard try batch.delete(place.span.bytes, in: batch.place(of: tree)) else { return false }
    batch.cursorEdit.note(by: number, edits: batch.edits)
    return true
  }

  /// Replaces the current value. Returns false, and changes nothing, if the cursor is not on an entry. Throws
  /// `valueLength` or `noSpace`.
  @discardableResult
  public func put(_ value: RawSpan) throws(DatabaseError) -> Bool {
    guard try isAtEntry() else { return false }
    try batch.put(place.span.bytes, value, in: batch.place(of: tree))
    batch.cursorEdit.note(by: number, edits: batch.edits)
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
    let isAtKey = try seekCurrentKey()
    return try arrive(isAtKey || cursor.isValid ? cursor.previous() : cursor.last())
  }

  /// Brings `cursor` up to date with the batch's edits, and returns whether it has kept its position. Also clears
  /// `arrival` until `arrive` sets it again, because the move in between may throw.
  @_lifetime(self: copy self) @discardableResult
  private mutating func refresh() throws(DatabaseError) -> Bool {
    if let arrival = arrival.take(), arrival == batch.edits || mutant(.cursorIgnoresEdits) { return true }
    let home = try batch.place(of: tree)
    if batch.takeCursorEdit(by: number), cursor.followEdit(of: batch, in: home) { return true }
    withUnsafePointer(to: TreeSlice(view: try batch.view(home.id), packedID: home.packedID)) { cursor.reset(to: $0) }
    return false
  }

  /// Returns true if `cursor` is at the current key. Otherwise it is at the first greater one, if there is one.
  @_lifetime(self: copy self)
  private mutating func seekCurrentKey() throws(DatabaseError) -> Bool {
    if try refresh() { return true }
    let place = place
    let found = try place.span.bytes.withUnsafeBytes { (key) throws(DatabaseError) in try cursor.seek(key) }
    guard found else { return false }
    let key = try cursor.key
    return place.withUnsafeBytes { compareKeys(key, $0) == 0 }
  }

  @_lifetime(self: copy self)
  private mutating func arrive(_ found: Bool) throws(DatabaseError) -> Bool {
    guard found else {
      place.removeAll(keepingCapacity: true)
      return false
    }
    let key = try cursor.key
    if key.count > place.capacity { try Allocation.checkRoom(forArrayOf: 2 * key.count) }
    place.removeAll(keepingCapacity: true)
    place.append(contentsOf: key)
    arrival = batch.edits
    return true
  }
}

/// Which `UpdateCursor` made a batch's last edit. The batch records it, because a cursor's edits are not mutating.
struct CursorEdit {
  private var cursors: UInt64 = 0
  private var last: (cursor: UInt64, edits: UInt64) = (0, 0)

  mutating func takeNumber() -> UInt64 {
    cursors += 1
    return cursors
  }

  mutating func note(by cursor: UInt64, edits: UInt64) { last = (cursor, edits) }

  /// True at most once, because the cursor then moves on.
  mutating func take(by cursor: UInt64, edits: UInt64) -> Bool {
    guard last.edits == edits, last.cursor == cursor || mutant(.cursorFollowsOthers) else { return false }
    last = (0, 0)
    return true
  }
}

extension WriteBatch {
  // Under the thread sanitizer, Swift 6.3 reports that `self` escapes if a cursor mutates `cursorEdit` directly.
  fileprivate func takeCursorEdit(by cursor: UInt64) -> Bool { cursorEdit.take(by: cursor, edits: edits) }
}

extension Update {
  /// Returns a cursor that sees this update's changes. Any number of cursors can be used together with other edits.
  @_lifetime(borrow self)
  public func cursor(in tree: TreeName) throws(DatabaseError) -> UpdateCursor {
    _overrideLifetime(try UpdateCursor(batch, tree), borrowing: self)
  }
}
