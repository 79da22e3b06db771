// A cursor that works for both ordinary and packed trees.

/// A cursor over the entries of one named tree.
@usableFromInline package struct EntryCursor: ~Copyable {
  @usableFromInline var cursor: Cursor
  @usableFromInline var packedID: UInt32
  @usableFromInline var isPacked: Bool
  /// The cursor is on an entry of the container that does not belong to this packed tree.
  private var isOutside = false

  init(_ tree: TreeView, packedID: UInt32, isPacked: Bool, keyPool: KeyPool? = nil) {
    cursor = Cursor(tree, keyPool: keyPool)
    self.packedID = packedID
    self.isPacked = isPacked
  }

  init(_ tree: TreeView, _ place: TreePlace, keyPool: KeyPool? = nil) {
    self.init(tree, packedID: place.packedID, isPacked: place.packedID != 0, keyPool: keyPool)
  }

  /// Makes this an unpositioned cursor of another tree or snapshot of the same database, without allocating.
  package mutating func reset(to slice: UnsafePointer<TreeSlice>) {
    // A stored property always has a pointer.
    cursor.reset(to: slice.pointer(to: \.view).unsafelyUnwrapped)
    (packedID, isPacked, isOutside) = (slice.pointee.packedID, slice.pointee.packedID != 0, false)
  }

  /// Moves to the entry that the batch's last edit has put, or between the neighbours of the one that it has deleted.
  /// Returns false if the batch has lost that position, as after a spill. The cursor must then be reset.
  @inline(__always) mutating func followEdit(of batch: WriteBatch, in place: TreePlace) -> Bool {
    guard let leaf = batch.descent.leaf else { return false }
    assert(leaf.tree == place.id)
    let view = TreeView(source: batch.source, root: batch.catalog.roots[Int(place.id.raw)])
    cursor.follow(&batch.descent, to: leaf.page, in: view)
    (packedID, isPacked, isOutside) = (place.packedID, place.packedID != 0, false)
    return true
  }

  /// Frees the copy of a long key, which may have megabytes.
  package mutating func trim() { cursor.longBuffer.free() }

  /// `next` (1) or `previous` (-1) and then `entry`, for a cursor that is on an entry. Returns nil, without moving, if
  /// that takes more than `LeafPosition`. The last key is invalid either way.
  @inlinable @inline(__always) package mutating func fastStep(_ direction: Int) -> PlainEntry? {
    guard _fastPath(cursor.position.step(direction)) else { return nil }
    if let entry = cursor.position.plainEntry() {
      if _fastPath(!isPacked) { return entry }
      if isOwn(entry.key, entry.keyLength) {
        return (entry.key + 4, entry.keyLength &- 4, entry.value, entry.valueLength)
      }
    }
    cursor.position.index &-= direction
    return nil
  }

  /// Whether a key of the container belongs to this packed tree.
  @inlinable @inline(__always) func isOwn(_ key: UnsafeRawPointer, _ length: Int) -> Bool {
    length > 4 && key.loadUnaligned(as: UInt32.self) == packedID.bigEndian
  }

  @inline(__always) package var isValid: Bool { cursor.isValid && !isOutside }

  package var key: UnsafeRawBufferPointer {
    @inline(__always) mutating get throws(DatabaseError) {
      let key = try cursor.key
      return _fastPath(!isPacked) ? key : UnsafeRawBufferPointer(rebasing: key[4...])
    }
  }

  /// The key and the value.
  @inlinable package var entry: RawEntry {
    @inline(__always) mutating get throws(DatabaseError) {
      let entry = try cursor.entry
      return _fastPath(!isPacked) ? entry : (UnsafeRawBufferPointer(rebasing: entry.key[4...]), entry.value)
    }
  }

  @inline(__always) package var value: UnsafeRawBufferPointer { get throws(DatabaseError) { try cursor.value } }

  @inlinable package mutating func seek(_ key: UnsafeRawBufferPointer) throws(DatabaseError) -> Bool {
    isPacked ? try seekPacked(key) : try cursor.seek(key)
  }

  @usableFromInline mutating func seekPacked(_ key: UnsafeRawBufferPointer) throws(DatabaseError) -> Bool {
    let found = try withPackedKey(packedID, key) { (key) throws(DatabaseError) in try cursor.seek(key) }
    return try arrive(found)
  }

  package mutating func first() throws(DatabaseError) -> Bool { isPacked ? try seek(noKey) : try cursor.first() }

  package mutating func last() throws(DatabaseError) -> Bool {
    guard isPacked else { return try cursor.last() }
    let isAfterLast = try withPackedKey(packedID + 1, noKey) { (key) throws(DatabaseError) in try cursor.seek(key) }
    return try arrive(isAfterLast ? try cursor.previous() : try cursor.last())
  }

  @inline(__always) package mutating func next() throws(DatabaseError) -> Bool {
    guard isPacked else { return try cursor.next() }
    guard !isOutside else { return false }
    return try arrive(cursor.next())
  }

  @inline(__always) package mutating func previous() throws(DatabaseError) -> Bool {
    guard isPacked else { return try cursor.previous() }
    guard !isOutside else { return false }
    return try arrive(cursor.previous())
  }

  @inline(never) mutating func arrive(_ found: Bool) throws(DatabaseError) -> Bool {
    isOutside = true
    guard found else { return false }
    let key = try cursor.key
    guard let bytes = key.baseAddress, isOwn(bytes, key.count) else { return false }
    isOutside = false
    return true
  }
}
