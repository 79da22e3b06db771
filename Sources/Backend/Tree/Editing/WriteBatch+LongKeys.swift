// Edits of entries with long keys. `LongKeys` describes their format.
//
// A new key's label lies between those of its neighbours. If none is free, the nearby labels are spread evenly over the
// smallest aligned range that is sparse enough; larger ranges must be sparser. So an insertion moves amortised O(log²
// n) entries for any order of keys (the list-labelling problem; Bender, Cole, Demaine, Farach-Colton, Zito 2002).

import Glibc

extension WriteBatch {
  func putLong(
    _ tree: TreeID, _ key: UnsafeRawBufferPointer, _ value: UnsafeRawBufferPointer
  ) throws(DatabaseError) {
    // A packed tree's keys are prefixed with its number.
    let most = tree == containerTree ? longKeyMax + 4 : longKeyMax
    guard key.count <= most else { throw .keyLength(key.count, maximum: most) }
    let view = try view(tree)
    let place = try view.find(long: key)
    let label = place.isFound ? try view.longEntry(at: place.rank).label : try newLabel(tree, key, place)
    let rest = key.count - geometry.keyMax
    let room = valueMax - 4 - rest
    guard value.count <= room else { throw .valueLength(value.count, maximum: room) }
    let length = 4 + rest + value.count
    func fill(_ memory: UnsafeMutableRawPointer) {
      memory.storeBytes(of: UInt32(rest).littleEndian, as: UInt32.self)
      UnsafeMutableRawBufferPointer(start: memory + 4, count: rest).copyMemory(from: .init(rebasing: key.suffix(rest)))
      UnsafeMutableRawBufferPointer(start: memory + 4 + rest, count: value.count).copyMemory(from: value)
    }
    try withStoredKey(key, label: label, keyMax: geometry.keyMax) { (name) throws(DatabaseError) in
      guard isInline(keyLength: name.count, valueLength: length) else {
        return try putInRun(tree, name, length: length, fill: fill)
      }
      try Allocation.withTemporary(length) { (stored) throws(DatabaseError) in
        stored.baseAddress.map(fill)
        try putStored(tree, name, UnsafeRawBufferPointer(stored))
      }
    }
  }

  @inline(never) func deleteLong(_ tree: TreeID, _ key: UnsafeRawBufferPointer) throws(DatabaseError) -> Bool {
    let view = try view(tree)
    let long = try view.find(long: key)
    guard long.isFound else { return false }
    let label = try view.longEntry(at: long.rank).label
    return try withStoredKey(key, label: label, keyMax: geometry.keyMax) { (name) throws(DatabaseError) in
      guard let place = try findEntry(tree, name) else { return false }
      try discardOverflow(LeafPage(place.page), place.index)
      remove(tree, name, at: place)
      return true
    }
  }

  // MARK: Labels

  /// The assignable labels. 0 and the maximum are reserved as search bounds.
  private static let labels: ClosedRange<UInt64> = 1...(.max - 1)
  /// The gap between the labels of keys that are inserted in order.
  private static let stride: UInt64 = 1 << 32

  private func newLabel(
    _ tree: TreeID, _ key: UnsafeRawBufferPointer, _ place: LongKeyPosition
  ) throws(DatabaseError) -> UInt64 {
    // One `spread` always frees a label.
    for _ in 0...1 {
      let view = try view(tree)
      let before = place.rank > place.group.lowerBound ? try view.longEntry(at: place.rank - 1).label : nil
      let after = place.rank < place.group.upperBound ? try view.longEntry(at: place.rank).label : nil
      guard before ?? 0 < after ?? .max else { throw .corrupt(page: view.root.page, reason: .order) }
      if let label = Self.label(between: before, after) { return label }
      try spread(tree, key, around: before ?? after ?? 0)
    }
    throw .corrupt(page: catalog.roots[Int(tree.raw)].page, reason: .order)
  }

  /// Nil if no label is free between the two.
  private static func label(between before: UInt64?, _ after: UInt64?) -> UInt64? {
    let low = before ?? labels.lowerBound - 1
    let high = after ?? labels.upperBound + 1
    let room = high - low
    guard room > 1 else { return nil }
    switch (before, after) {
    case (_?, nil): return low + min(stride, room / 2)
    case (nil, _?): return high - min(stride, room / 2)
    default: return low + room / 2
    }
  }

  /// Relabels the keys around `label`, leaving gaps between all of them.
  private func spread(
    _ tree: TreeID, _ key: UnsafeRawBufferPointer, around label: UInt64
  ) throws(DatabaseError) {
    var bits: UInt64 = 3
    var limit = 3.0
    while true {
      bits += 1
      limit *= 1.5
      let last = bits < 64 ? 1 << bits - 1 : UInt64.max
      let low = label & ~last
      // No key has the maximum label.
      let ranks = try view(tree).labels(low, last < .max - low ? low + last + 1 : .max, of: key)
      // The widest range always suffices, because no file can hold enough entries to fill it.
      guard bits == 64 || Double(ranks.count) < limit else { continue }
      return try relabel(tree, key, ranks, first: low, step: last / UInt64(ranks.count + 2))
    }
  }

  /// Labels `ranks` with first + step, first + 2 × step, and so on. To preserve the order at every step, decreasing
  /// labels change from first to last, and increasing ones from last to first.
  private func relabel(
    _ tree: TreeID, _ key: UnsafeRawBufferPointer, _ ranks: Range<UInt64>, first: UInt64, step: UInt64
  ) throws(DatabaseError) {
    func move(_ rank: UInt64, down: Bool) throws(DatabaseError) {
      let old = try view(tree).longEntry(at: rank).label
      let new = first + step * (rank - ranks.lowerBound + 1)
      guard down ? new < old : new > old else { return }
      try rename(tree, key, from: old, to: new)
    }
    do throws(DatabaseError) {
      for rank in ranks { try move(rank, down: true) }
      for rank in mutant(.labelsMoveFirstToLast) ? Array(ranks) : ranks.reversed() { try move(rank, down: false) }
    } catch {
      // An entry may have been removed and not reinserted, so the batch must not be published.
      fail(error)
      throw error
    }
  }

  /// Changes an entry's label. Its overflow run is not copied.
  private func rename(
    _ tree: TreeID, _ key: UnsafeRawBufferPointer, from old: UInt64, to new: UInt64
  ) throws(DatabaseError) {
    var bytes: [UInt8] = []
    var isOverflow = false
    try withStoredKey(key, label: old, keyMax: geometry.keyMax) { (name) throws(DatabaseError) in
      guard let place = try findEntry(tree, name) else {
        throw .corrupt(page: catalog.roots[Int(tree.raw)].page, reason: .order)
      }
      let leaf = LeafPage(place.page)
      let stored = leaf.storedValue(leaf.recordOffset(place.index, count: leaf.count))
      (bytes, isOverflow) = ([UInt8](stored.bytes), stored.isOverflow)
      remove(tree, name, at: place)
    }
    try bytes.span.bytes.withUnsafeBytes { (bytes) throws(DatabaseError) in
      try withStoredKey(key, label: new, keyMax: geometry.keyMax) { (name) throws(DatabaseError) in
        try insert(tree, name, StoredValue(bytes: bytes, isOverflow: isOverflow))
      }
    }
  }
}
