// A cursor that works for both ordinary and packed trees.

/// A cursor over the entries of one named tree.
package struct EntryCursor: ~Copyable {
  private var cursor: Cursor
  private let packedID: UInt32
  private let isPacked: Bool
  /// The cursor is on an entry of the container that does not belong to this packed tree.
  private var isOutside = false

  init(_ tree: TreeView, packedID: UInt32, isPacked: Bool) {
    cursor = tree.cursor()
    self.packedID = packedID
    self.isPacked = isPacked
  }

  init(_ tree: TreeView, _ place: TreePlace) {
    self.init(tree, packedID: place.packedID, isPacked: place.packedID != 0)
  }

  @inline(__always) var isValid: Bool { cursor.isValid && !isOutside }

  package var key: UnsafeRawBufferPointer {
    @inline(__always) mutating get throws(DatabaseError) {
      let key = try cursor.key
      return _fastPath(!isPacked) ? key : UnsafeRawBufferPointer(rebasing: key[4...])
    }
  }

  /// The key and the value.
  package var entry: (key: UnsafeRawBufferPointer, value: UnsafeRawBufferPointer) {
    @inline(__always) mutating get throws(DatabaseError) {
      let entry = try cursor.entry
      return _fastPath(!isPacked) ? entry : (UnsafeRawBufferPointer(rebasing: entry.key[4...]), entry.value)
    }
  }

  @inline(__always) package var value: UnsafeRawBufferPointer { get throws(DatabaseError) { try cursor.value } }

  package mutating func seek(_ key: UnsafeRawBufferPointer) throws(DatabaseError) -> Bool {
    guard isPacked else { return try cursor.seek(key) }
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
    guard isValid else { return false }
    return try arrive(cursor.next())
  }

  @inline(__always) package mutating func previous() throws(DatabaseError) -> Bool {
    guard isPacked else { return try cursor.previous() }
    guard isValid else { return false }
    return try arrive(cursor.previous())
  }

  @inline(never) private mutating func arrive(_ found: Bool) throws(DatabaseError) -> Bool {
    isOutside = true
    guard found else { return false }
    let key = try cursor.key
    guard key.count > 4, let bytes = key.baseAddress, UInt32(bigEndian: bytes.u32(0)) == packedID else { return false }
    isOutside = false
    return true
  }
}
