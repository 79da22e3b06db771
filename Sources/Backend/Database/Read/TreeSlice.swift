// A named tree without lifetime checks, for callers in other languages.

import CDescent

/// The entries of one named tree, packed or not. Trivial, and valid as long as its view.
package struct TreeSlice {
  let view: TreeView
  /// As in `TreePlace`.
  let packedID: UInt32

  package func get(_ key: UnsafeRawBufferPointer) throws(DatabaseError) -> UnsafeRawBufferPointer? {
    _fastPath(packedID == 0) ? try view.get(key) : try getPacked(key)
  }

  /// A value, unless `count` is negative.
  package typealias Attempt = (start: UnsafeRawPointer?, count: Int)
  /// The `count` for a missing key.
  @inlinable package static var missing: Int { NT_MISSING }

  /// The usual case of `get`, for a key of any length. Swift would copy the slice to call a method through a pointer.
  package static func attempt(_ key: UnsafeRawPointer, count: Int, in slice: UnsafePointer<TreeSlice>) -> Attempt {
    guard _fastPath(slice.pointee.packedID == 0) else { return (nil, NT_UNUSUAL) }
    guard let result = slice.pointee.view.fastGet(nt_span(start: key, count: count)) else {
      return slowAttempt(key, count, slice)
    }
    return (result.start, result.count)
  }

  @inline(never)
  private static func slowAttempt(_ key: UnsafeRawPointer, _ count: Int, _ slice: UnsafePointer<TreeSlice>) -> Attempt {
    let key = UnsafeRawBufferPointer(start: key, count: max(0, min(count, longKeyMax)))
    let result = slice.pointee.view.slowGet(key)
    return (result.start, result.count)
  }

  /// Completes a get whose `attempt` has returned no value.
  package func get(_ key: UnsafeRawBufferPointer, after attempt: Attempt) throws(DatabaseError)
    -> UnsafeRawBufferPointer?
  {
    guard packedID == 0 else { return try getPacked(key) }
    return try view.finish(nt_span(start: attempt.start, count: attempt.count), key)
  }

  @inline(never)
  private func getPacked(_ key: UnsafeRawBufferPointer) throws(DatabaseError) -> UnsafeRawBufferPointer? {
    try withPackedKey(packedID, key) { (key) throws(DatabaseError) in try view.get(key) }
  }

  /// As `TreeView.contains`.
  package func contains(_ key: UnsafeRawBufferPointer) throws(DatabaseError) -> Bool {
    guard packedID != 0 else { return try view.contains(key) }
    return try withPackedKey(packedID, key) { (key) throws(DatabaseError) in try view.contains(key) }
  }

  /// As `PageSource.batchSize`.
  package func batchSize(warm: Int) -> Int { view.source.batchSize(warm: warm) }

  /// As `TreeView.get(_:into:)`.
  package func get(
    _ keys: UnsafeBufferPointer<UnsafeRawBufferPointer>, into values: UnsafeMutablePointer<UnsafeRawBufferPointer?>
  ) throws(DatabaseError) {
    guard packedID != 0 else { return try view.get(keys, into: values) }
    var stored = KeyList()
    for key in keys { try withPackedKey(packedID, key) { (key) throws(DatabaseError) in stored.append(key.bytes) } }
    try stored.withKeys(for: view.source) { (first, keys) throws(DatabaseError) in
      try view.get(keys, into: values + first)
    }
  }

  package func count() throws(DatabaseError) -> UInt64 {
    packedID == 0 ? view.count : UInt64(try view.ranks(ofPackedID: packedID).count)
  }

  /// The number of keys that are less than `key`.
  package func rank(_ key: UnsafeRawBufferPointer) throws(DatabaseError) -> UInt64 {
    guard packedID != 0 else { return try view.rank(key) }
    let first = try view.ranks(ofPackedID: packedID).lowerBound
    let rank = try withPackedKey(packedID, key) { (key) throws(DatabaseError) in try view.rank(key) }
    guard rank >= first else { throw .corrupt(page: view.root.page, reason: .order) }
    return rank - first
  }

  package func cursor() -> EntryCursor { EntryCursor(view, packedID: packedID, isPacked: packedID != 0) }

  /// O(pages). For a packed tree, all values but `entries` describe the whole container.
  package func statistics() throws(DatabaseError) -> TreeStatistics {
    var statistics = TreeStatistics()
    statistics.entries = try count()
    guard statistics.entries > 0, view.root.page != 0 else { return statistics }
    statistics.levels = Int(view.root.level) + 1
    try statistics.add(view.source, try view.source.root(view.root), level: Int(view.root.level))
    return statistics
  }
}

extension SnapshotView {
  /// A tree without entries.
  package var emptySlice: TreeSlice { TreeSlice(view: tree(TreeID(.max)), packedID: 0) }

  package func slice(named name: String) throws(DatabaseError) -> TreeSlice? {
    try name.withNameBytes { (name) throws(DatabaseError) in try slice(named: name) }
  }

  /// Nil unless the snapshot has a plain tree of that name. Throws `treeName` for the stored name of a compressed one.
  @inline(__always) package func slice(named name: UnsafeRawBufferPointer) throws(DatabaseError) -> TreeSlice? {
    if _slowPath(CompressedName.isReserved(name)) { throw .treeName(String(decoding: name, as: UTF8.self)) }
    return try storedSlice(named: name)
  }

  func storedSlice(named name: UnsafeRawBufferPointer) throws(DatabaseError) -> TreeSlice? {
    if let id = tree(named: name) { return TreeSlice(view: tree(id), packedID: 0) }
    guard let shared = containerTree, let packedID = try shared.packedID(named: name) else { return nil }
    return TreeSlice(view: tree(shared.id, packedID: packedID), packedID: packedID)
  }

  /// Includes the packed trees.
  package func allTreeNames() throws(DatabaseError) -> [String] {
    CompressedName.names(ofStored: try storedTreeNames())
  }

  func storedTreeNames() throws(DatabaseError) -> [String] {
    try treeNames.prefix(namedTreesMax).filter { !$0.isEmpty } + (containerTree?.packedNames() ?? [])
  }
}
