// One cursor for all trees: those with a root of their own, and those that share one.

/// A cursor over the entries of one tree, wherever they are.
package struct EntryCursor: ~Copyable {
  private var cursor: Cursor
  private let share: UInt32
  private let isShared: Bool
  /// In the tree that it shares, but beyond its own ends.
  private var isOutside = false

  init(_ tree: TreeView, share: UInt32, isShared: Bool) {
    cursor = tree.cursor()
    self.share = share
    self.isShared = isShared
  }

  init(_ tree: TreeView, _ place: TreePlace) { self.init(tree, share: place.share, isShared: place.share != 0) }

  @inline(__always) var isValid: Bool { cursor.isValid && !isOutside }

  package var key: UnsafeRawBufferPointer {
    @inline(__always) mutating get throws(DatabaseError) {
      let key = try cursor.key
      return _fastPath(!isShared) ? key : UnsafeRawBufferPointer(rebasing: key[4...])
    }
  }

  /// Both at once.
  package var entry: (key: UnsafeRawBufferPointer, value: UnsafeRawBufferPointer) {
    @inline(__always) mutating get throws(DatabaseError) {
      let entry = try cursor.entry
      return _fastPath(!isShared) ? entry : (UnsafeRawBufferPointer(rebasing: entry.key[4...]), entry.value)
    }
  }

  @inline(__always) package var value: UnsafeRawBufferPointer { get throws(DatabaseError) { try cursor.value } }

  package mutating func seek(_ key: UnsafeRawBufferPointer) throws(DatabaseError) -> Bool {
    guard isShared else { return try cursor.seek(key) }
    let found = try withSharedKey(share, key) { (key) throws(DatabaseError) in try cursor.seek(key) }
    return try arrive(found)
  }

  package mutating func first() throws(DatabaseError) -> Bool { isShared ? try seek(noKey) : try cursor.first() }

  package mutating func last() throws(DatabaseError) -> Bool {
    guard isShared else { return try cursor.last() }
    let isBehind = try withSharedKey(share + 1, noKey) { (key) throws(DatabaseError) in try cursor.seek(key) }
    return try arrive(isBehind ? try cursor.previous() : try cursor.last())
  }

  @inline(__always) package mutating func next() throws(DatabaseError) -> Bool {
    guard isShared else { return try cursor.next() }
    guard isValid else { return false }
    return try arrive(cursor.next())
  }

  @inline(__always) package mutating func previous() throws(DatabaseError) -> Bool {
    guard isShared else { return try cursor.previous() }
    guard isValid else { return false }
    return try arrive(cursor.previous())
  }

  @inline(never) private mutating func arrive(_ found: Bool) throws(DatabaseError) -> Bool {
    isOutside = true
    guard found else { return false }
    let key = try cursor.key
    guard key.count > 4, let bytes = key.baseAddress, UInt32(bigEndian: bytes.u32(0)) == share else { return false }
    isOutside = false
    return true
  }
}
