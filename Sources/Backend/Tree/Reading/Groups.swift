// Counts and skips a group: the entries whose keys begin with the same `length` bytes as a cursor's key. In an index they
// are the rows of one value. Most groups end in the cursor's leaf, and then need no descent.

/// These methods require `isValid`, and a key of at least `length` bytes.
extension EntryCursor {
  /// The number of entries in the group.
  package mutating func countGroup(length: Int) throws(DatabaseError) -> UInt64 {
    let length = storedLength(length)
    let (first, last) = (cursor.endOfGroup(length, -1), cursor.endOfGroup(length, 1))
    guard let first, let last else { return try countBeyondLeaf(length, first: first, last: last) }
    return UInt64(last &- first &+ 1)
  }

  /// `first` and `last` are the ends of the group that lie in the cursor's leaf.
  @inline(never) private mutating func countBeyondLeaf(_ length: Int, first: Int?, last: Int?) throws(DatabaseError)
    -> UInt64
  {
    var lower = try groupPrefix(length)
    var upper = try groupPrefix(length)
    let isBounded = upper.moveBeyondPrefix()
    return try lower.withBytes { (lower) throws(DatabaseError) in
      try upper.withBytes { (upper) throws(DatabaseError) in
        // A group that fills the leaf probably has many more.
        if isBounded, first != nil || last != nil,
          let beyond = try cursor.entriesNearby(upTo: .init(last == nil ? upper : lower), last == nil ? 1 : -1)
        {
          return UInt64((last ?? cursor.leaf.count &- 1) &- (first ?? 0) &+ 1 &+ beyond)
        }
        let tree = cursor.tree
        let (start, end) = (try tree.rank(.init(lower)), isBounded ? try tree.rank(.init(upper)) : tree.count)
        guard start < end else { throw .corrupt(page: tree.root.page, reason: .order) }
        return end - start
      }
    }
  }

  /// Moves to the nearest entry after (1) or before (-1) the group. Returns false if there is none.
  @inline(__always) package mutating func skipGroup(length: Int, _ direction: Int) throws(DatabaseError) -> Bool {
    let length = storedLength(length)
    let found = try cursor.leaveGroupInLeaf(length, direction) ? true : skipBeyondLeaf(length, direction)
    return isPacked ? try arrive(found) : found
  }

  @inline(never) private mutating func skipBeyondLeaf(_ length: Int, _ direction: Int) throws(DatabaseError) -> Bool {
    var prefix = try groupPrefix(length)
    // The next leaf is cheaper than a descent, and a step keeps a scan's read-ahead. But after a seek, the groups may
    // be large, and the leaf would come from disk for nothing.
    if length <= cursor.tree.source.keyMax, !cursor.isCold || cursor.scanDirection != 0 {
      cursor.position.index = direction > 0 ? cursor.leaf.count &- 1 : 0
      guard try cursor.step(direction) else { return false }
      let key = try cursor.storedKey
      guard prefix.withBytes({ compareToPrefix(key, .init($0)) == 0 }) else { return true }
      if try cursor.leaveGroupInLeaf(length, direction) { return true }
    }
    guard direction < 0 || prefix.moveBeyondPrefix() else { return try cursor.last() ? try cursor.next() : false }
    let found = try prefix.withBytes { (key) throws(DatabaseError) in try cursor.seek(.init(key)) }
    return found && direction < 0 ? try cursor.previous() : found
  }

  @inline(__always) private func storedLength(_ length: Int) -> Int { isPacked ? length &+ 4 : length }

  /// It avoids `key`, which would replace the copy of a long key that the caller holds.
  private mutating func groupPrefix(_ length: Int) throws(DatabaseError) -> KeyBuffer {
    try Allocation.checkRoom(forArrayOf: length)
    let keyMax = cursor.tree.source.keyMax
    var prefix = KeyBuffer()
    prefix.append(UnsafeRawBufferPointer(rebasing: try cursor.storedKey.prefix(min(length, keyMax))))
    if length > keyMax {
      prefix.append(UnsafeRawBufferPointer(rebasing: try cursor.restOfLongKey.prefix(length - keyMax)))
    }
    return prefix
  }
}

extension Cursor {
  /// The number of entries between this leaf and `bound`. Nil unless the bound lies in one of the next two leaves.
  fileprivate func entriesNearby(upTo bound: UnsafeRawBufferPointer, _ direction: Int) throws(DatabaseError) -> Int? {
    var entries = 0
    for distance in 1...2 {
      guard let leaf = try sibling(at: distance &* direction) else { return nil }
      let place = leaf.place(of: bound, pageSize: tree.source.pageSize)
      let inside = direction > 0 ? place : leaf.count &- place
      entries &+= inside
      if inside < leaf.count { return entries }
    }
    return nil
  }

  /// Returns false, without moving, unless the leaf has an entry beyond the group.
  @inline(__always) fileprivate mutating func leaveGroupInLeaf(_ length: Int, _ direction: Int) throws(DatabaseError)
    -> Bool
  {
    guard let end = endOfGroup(length, direction) else { return false }
    position.ahead.skip((end &- position.index) &* direction)
    position.index = end
    return try step(direction)
  }

  /// The index of the group's last entry in that direction. Nil if the group may go on in the next leaf.
  @inline(__always) fileprivate func endOfGroup(_ length: Int, _ direction: Int) -> Int? {
    let (rest, source) = (length &- leaf.prefixLength, tree.source)
    guard rest > 0, length <= source.keyMax else { return nil }
    let end = leaf.endOfGroup(of: position.index, rest: rest, direction, pageSize: source.pageSize)
    return 0..<leaf.count ~= end &+ direction ? end : nil
  }
}

extension LeafPage {
  /// The farthest entry in that direction whose key has the same `rest` bytes after the leaf's prefix as entry i.
  @inline(__always) fileprivate func endOfGroup(of i: Int, rest: Int, _ direction: Int, pageSize: Int) -> Int {
    guard rest > Fork.depthMax else {
      return direction > 0 ? endOfRun(i, sharing: rest) &- 1 : startOfRun(i, sharing: rest)
    }
    // The forks do not reach that far. A leaf has few such keys.
    var end = i
    while 0..<count ~= end &+ direction {
      let (a, b) = (recordOffset(end, count: count), recordOffset(end &+ direction, count: count))
      guard isKeyInside(a, pageSize: pageSize), isKeyInside(b, pageSize: pageSize), sharedRest(a, b) >= rest else {
        break
      }
      end &+= direction
    }
    return end
  }
}
