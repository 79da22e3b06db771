// Reading whole trees of either form, for exports, copies, checks and statistics.

extension SnapshotView {
  package func hasCompressedTrees() throws(DatabaseError) -> Bool {
    try storedTreeNames().contains(where: CompressedName.isReserved)
  }

  /// Calls `body` with the tree's stored entries, and with what decodes them unless they are plain. Throws `noSuchTree`.
  func withTree<R>(named name: String, _ body: (TreeSlice, CompressedPointer?) throws -> R) throws -> R {
    if let plain = try slice(named: name) { return try body(plain, nil) }
    var trees = CompressedTrees()
    let tree = try name.withNameBytes { try trees.find($0, in: .snapshot(self), DictionaryCache()) }
    guard let tree else { throw DatabaseError.noSuchTree(name) }
    defer { trees.trim() }
    return try body(tree.pointee.slice, tree)
  }

  package func isCompressed(_ name: String) throws -> Bool { try withTree(named: name) { $1 != nil } }

  /// Whether any value of the tree is not empty.
  package func hasValues(in name: String) throws -> Bool {
    try withTree(named: name) { slice, _ in
      var scan = BoundedScan(slice, reversed: false)
      try scan.begin(from: noKey, to: nil)
      while let (_, value) = try scan.next() { if !value.isEmpty { return true } }
      return false
    }
  }

  /// Visits a tree's keys and decoded values in order. A value that cannot be decoded throws, unless `skip` takes its place.
  package func forEachEntry(
    of name: String, skip: (() -> Void)? = nil, _ visit: (UnsafeRawBufferPointer, UnsafeRawBufferPointer) throws -> Void
  ) throws {
    try withTree(named: name) { slice, tree in
      try slice.forEach { key, value in
        let decoded: UnsafeRawBufferPointer
        do { decoded = try tree?.pointee.decode(value) ?? value } catch {
          guard let skip, case DatabaseError.undecodable = error else { throw error }
          return skip()
        }
        try visit(key, decoded)
      }
    }
  }

  /// Throws unless all dictionaries and values of the compressed trees can be decoded.
  package func checkCompressedTrees() throws {
    for name in try allTreeNames() where try isCompressed(name) {
      try withTree(named: name) { slice, tree in
        try tree?.pointee.checkDictionaries()
        try slice.forEach { _ = try tree?.pointee.decode($1) }
      }
    }
  }

  /// A sample of a tree's values. It is nil if they cannot all be decoded.
  package func sample(of name: String) throws -> TrainingSample? {
    do {
      return try withTree(named: name) { try TrainingSample(.training, of: $0, $1, seed: 0) }
    } catch DatabaseError.undecodable {
      return nil
    }
  }

  /// Completes the statistics of a stored tree. Nil for the tree of dictionaries, which count towards their trees.
  func completing(_ stored: TreeStatistics) throws(DatabaseError) -> TreeStatistics? {
    var statistics = stored
    statistics.uncompressedValueBytes = stored.valueBytes
    guard let name = CompressedName.name(ofStored: stored.name) else { return statistics }
    guard !name.isEmpty else { return nil }
    (statistics.name, statistics.isCompressed, statistics.uncompressedValueBytes) = (name, true, 0)
    do {
      try withTree(named: name) { slice, tree in
        try tree?.pointee.addDictionaries(to: &statistics)
        try slice.forEach {
          statistics.uncompressedValueBytes += UInt64(try tree?.pointee.parse($1).length ?? $1.count)
        }
      }
    } catch {
      throw error as? DatabaseError ?? .undecodable(tree: name)
    }
    return statistics
  }
}

extension TreeSlice {
  fileprivate func forEach(_ visit: (UnsafeRawBufferPointer, UnsafeRawBufferPointer) throws -> Void) throws {
    var scan = BoundedScan(self, reversed: false)
    try scan.begin(from: noKey, to: nil)
    while let (key, value) = try scan.next() { try visit(key, value) }
  }
}
