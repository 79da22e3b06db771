// Keys that are too long for a page.
//
// A page holds keys of up to `keyMax` bytes. For a longer key it holds the first `keyMax` bytes and a label. The rest
// of the key is stored before the value, inline or in an overflow run:
//
//   stored key     first keyMax bytes of the key · label, u64 big-endian
//   stored value   u32 length of the rest · rest of the key · value
//
// A stored long key is recognized by its length, which exceeds `keyMax`. It sorts where the whole key would: any key
// between the first `keyMax` bytes and the whole key begins with those bytes, and so is a long key too. Ranks, counts,
// cursors and range deletions therefore only need to locate a long key.
//
// Long keys with the same first bytes form a group, whose labels ascend in key order. A new key gets a label between
// those of its neighbours. `WriteBatch+LongKeys` handles the case that none is free.

/// The maximum key length, for any page size.
let longKeyMax = 16 << 20
let labelSize = 8

/// An entry with a long key, without the first bytes that its group shares.
struct LongEntry {
  var label: UInt64
  var rest: UnsafeRawBufferPointer
  var value: UnsafeRawBufferPointer
}

/// Where a long key is, or would be.
struct LongKeyPosition {
  /// The rank of the key, and the ranks of its group.
  var rank: UInt64
  var group: Range<UInt64>
  var isFound: Bool
}

extension TreeView {
  @inline(never) func getLong(_ key: UnsafeRawBufferPointer) throws(DatabaseError) -> UnsafeRawBufferPointer? {
    let place = try find(long: key)
    return place.isFound ? try longEntry(at: place.rank).value : nil
  }

  /// A binary search of the key's group. Each comparison takes one descent.
  func find(long key: UnsafeRawBufferPointer) throws(DatabaseError) -> LongKeyPosition {
    let group = try labels(.min, .max, of: key)
    let rest = UnsafeRawBufferPointer(rebasing: key[source.keyMax...])
    var low = group.lowerBound
    var high = group.upperBound
    while low < high {
      let middle = low + (high - low) / 2
      let order = compareKeys(rest, try longEntry(at: middle).rest)
      if order == 0 { return LongKeyPosition(rank: middle, group: group, isFound: true) }
      if order > 0 { low = middle + 1 } else { high = middle }
    }
    return LongKeyPosition(rank: low, group: group, isFound: false)
  }

  /// Ranks of the long keys that begin as `key` does and have labels in [low, high).
  func labels(_ low: UInt64, _ high: UInt64, of key: UnsafeRawBufferPointer) throws(DatabaseError) -> Range<UInt64> {
    let first = try rank(storedAs: key, label: low)
    let end = try rank(storedAs: key, label: high)
    guard first <= end else { throw .corrupt(page: root.page, reason: .order) }
    return first..<end
  }

  private func rank(storedAs key: UnsafeRawBufferPointer, label: UInt64) throws(DatabaseError) -> UInt64 {
    try withStoredKey(key, label: label, keyMax: source.keyMax) { (stored) throws(DatabaseError) in
      try storedRank(stored)
    }
  }

  func longEntry(at rank: UInt64) throws(DatabaseError) -> LongEntry {
    let (leaf, index) = try entry(at: rank)
    let record = leaf.recordOffset(index, count: leaf.count)
    guard leaf.isRecordInside(record, pageSize: source.pageSize), leaf.keyLength(index) > source.keyMax,
      leaf.restLength(record) >= labelSize
    else { throw source.boundsError(leaf.page) }
    let label = leaf.page.u64(leaf.valueOffset(record) - labelSize).bigEndian
    let (rest, value) = try source.splitLong(try source.value(of: leaf, index), leaf)
    return LongEntry(label: label, rest: rest, value: value)
  }

  /// The entry of that rank.
  func entry(at rank: UInt64) throws(DatabaseError) -> (leaf: LeafPage, index: Int) {
    guard rank < root.live else { throw .corrupt(page: root.page, reason: .count) }
    var rank = rank
    var page = try source.root(root)
    var level = Int(root.level)
    while level > 0 {
      let branch = BranchPage(page)
      guard branch.isWellFormed(pageSize: source.pageSize), let child = branch.takeChild(at: &rank) else {
        throw .corrupt(page: PageHeader(page).id, reason: .count)
      }
      level -= 1
      page = try source.child(branch, child, level: level)
    }
    let leaf = LeafPage(page)
    guard leaf.isWellFormed(pageSize: source.pageSize), rank < UInt64(leaf.count) else {
      throw source.boundsError(page)
    }
    return (leaf, Int(rank))
  }
}

extension BranchPage {
  /// Returns the child that holds the entry of that rank, and makes `rank` relative to that child.
  func takeChild(at rank: inout UInt64) -> Int? {
    for child in 0...count {
      let live = liveCount(child)
      if rank < live { return child }
      rank -= live
    }
    return nil
  }
}

extension PageSource {
  /// Splits a long key's stored value into the rest of the key and the value.
  func splitLong(
    _ stored: UnsafeRawBufferPointer, _ leaf: LeafPage
  ) throws(DatabaseError) -> (rest: UnsafeRawBufferPointer, value: UnsafeRawBufferPointer) {
    guard let start = stored.baseAddress, stored.count > 4 else { throw boundsError(leaf.page) }
    let end = 4 + Int(start.u32(0))
    guard end > 4, end <= stored.count, end - 4 <= longKeyMax else { throw boundsError(leaf.page) }
    return (.init(rebasing: stored[4..<end]), .init(rebasing: stored[end...]))
  }
}

/// Calls `body` with the stored form of a long key.
func withStoredKey<R>(
  _ key: UnsafeRawBufferPointer, label: UInt64, keyMax: Int,
  _ body: (UnsafeRawBufferPointer) throws(DatabaseError) -> R
) throws(DatabaseError) -> R {
  // The 8 spare bytes are only a margin: page code reads keys in words, but never beyond their end.
  try withUnsafeTemporaryAllocation(byteCount: keyMax + labelSize + 8, alignment: 8) { (buffer) throws(DatabaseError) in
    buffer.copyMemory(from: UnsafeRawBufferPointer(rebasing: key[..<keyMax]))
    buffer.storeBytes(of: label.bigEndian, toByteOffset: keyMax, as: UInt64.self)
    return try body(UnsafeRawBufferPointer(rebasing: buffer[..<(keyMax + labelSize)]))
  }
}
