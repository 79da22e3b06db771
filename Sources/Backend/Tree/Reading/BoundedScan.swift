// A scan that ends at a key. It searches each leaf once for that key, so a step inside the leaf compares nothing.

/// Returns the entries of a range of keys, one at a time. Valid as long as a cursor of its tree.
package struct BoundedScan: ~Copyable {
  private var cursor: EntryCursor
  /// 1 or -1.
  private let direction: Int
  /// The bound towards which the scan moves, as the tree stores it: exclusive upwards, and inclusive downwards.
  /// It is empty if there is none.
  private var end = KeyBuffer()
  /// How many of the next entries are known to be in the range. It is 0 before the first, which needs no step.
  private var known = 0
  /// How many entries the scan's limit allows after those. It begins as `.max` if there is no limit.
  private var allowed = Int.max
  /// Whether entries after those may be in the range too.
  private var mayContinue = false
  /// The cursor is on an entry that `next` has yet to return.
  private var isBeforeFirst = true
  /// Clear this if the caller ignores the values. The scan then reads no page of a large one.
  package var readsValues = true

  /// The scan is empty until it begins.
  @inline(__always) package init(_ tree: TreeSlice, reversed: Bool) {
    cursor = tree.cursor()
    direction = reversed ? -1 : 1
  }

  /// For a scan whose keys become views.
  @inline(__always) init(_ tree: TreeSlice, reversed: Bool, limit: Int, keyPool: KeyPool) {
    cursor = EntryCursor(tree.view, packedID: tree.packedID, isPacked: tree.packedID != 0, keyPool: keyPool)
    (direction, allowed) = (reversed ? -1 : 1, limit)
  }

  /// Selects the keys from `lower` (inclusive) to `upper` (exclusive, or nil for no bound).
  package mutating func begin(from lower: UnsafeRawBufferPointer, to upper: UnsafeRawBufferPointer?)
    throws(DatabaseError)
  {
    guard upper?.isEmpty != true else { return }
    if allowed < .max { expect(from: lower, to: upper, limit: allowed) }
    try setEnd(direction > 0 ? upper ?? noKey : lower)
    if direction > 0 {
      _ = try cursor.seek(lower)
    } else if let upper, try cursor.seek(upper) {
      _ = try cursor.previous()
    } else {
      _ = try cursor.last()
    }
  }

  /// Selects the keys that begin with `prefix`.
  @inline(__always) mutating func begin(prefix: UnsafeRawBufferPointer) throws(DatabaseError) {
    guard direction > 0, allowed == .max || !cursor.isCold else { return try beginRange(ofPrefix: prefix) }
    try setEnd(prefix)
    end.moveBeyondPrefix()
    _ = try cursor.seek(prefix)
  }

  private mutating func beginRange(ofPrefix prefix: UnsafeRawBufferPointer) throws(DatabaseError) {
    try Allocation.checkRoom(forArrayOf: prefix.count)
    var upper = KeyBuffer()
    upper.append(prefix)
    let isBounded = upper.moveBeyondPrefix()
    try upper.withBytes { (upper) throws(DatabaseError) in
      try begin(from: prefix, to: isBounded ? UnsafeRawBufferPointer(upper) : nil)
    }
  }

  @inline(__always) private mutating func setEnd(_ key: UnsafeRawBufferPointer) throws(DatabaseError) {
    mayContinue = true
    guard !key.isEmpty else { return }
    try Allocation.checkRoom(forArrayOf: key.count)
    if cursor.isPacked { withUnsafeBytes(of: cursor.packedID.bigEndian) { end.append($0) } }
    end.append(key)
  }

  /// Call it before `begin` if the scan is going to run to its end or to `limit`. A cold reader then requests all of its
  /// pages at once.
  package mutating func expect(from lower: UnsafeRawBufferPointer, to upper: UnsafeRawBufferPointer?, limit: Int) {
    guard cursor.isCold else { return }
    cursor.request(from: lower, to: upper, descends: direction < 0, limit: limit, readsValues: readsValues)
  }

  /// The key is in the cursor's own buffer, and stays there until the next call.
  @inline(__always) package mutating func next() throws(DatabaseError) -> RawEntry? {
    guard _fastPath(known > 0), let entry = cursor.fastStep(direction) else { return try slowNext() }
    known &-= 1
    return (.init(start: entry.key, count: entry.keyLength), .init(start: entry.value, count: entry.valueLength))
  }

  @inline(never) private mutating func slowNext() throws(DatabaseError) -> RawEntry? {
    guard known > 0 || mayContinue else { return nil }
    let isOnEntry =
      exchange(&isBeforeFirst, with: false) ? cursor.isValid : try direction > 0 ? cursor.next() : cursor.previous()
    if !isOnEntry {
      (known, mayContinue) = (0, false)
    } else if known == 0 {
      try searchForEnd()
      if known >= allowed { (known, mayContinue) = (allowed, false) }
      allowed &-= known
    }
    guard known > 0 else { return nil }
    known -= 1
    return readsValues ? try cursor.entry : (try cursor.key, noKey)
  }

  /// Counts the entries of the range in this leaf, from the cursor's on. It reads no value beyond the range.
  private mutating func searchForEnd() throws(DatabaseError) {
    guard end.count > 0 else { return known = .max }
    let (index, count) = (cursor.cursor.position.index, cursor.cursor.leaf.count)
    (known, mayContinue) = try end.withBytes { [direction] (end) throws(DatabaseError) in
      guard end.count <= cursor.cursor.tree.source.keyMax else {
        // A leaf cannot be searched for a long key.
        let isInRange = (compareKeys(try cursor.cursor.key, UnsafeRawBufferPointer(end)) < 0) == (direction > 0)
        return (isInRange ? 1 : 0, isInRange)
      }
      let place = cursor.cursor.placeInLeaf(of: UnsafeRawBufferPointer(end))
      return direction > 0 ? (max(0, place - index), place == count) : (max(0, index + 1 - place), place == 0)
    }
  }
}
