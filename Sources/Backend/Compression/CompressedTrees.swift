// Finds compressed trees by name, for one reader or for the writer. The trees outlive a transaction, so the next one has their
// dictionaries without a lock or an allocation.

/// Used by one thread at a time. It allocates nothing until it finds a tree.
package struct CompressedTrees: ~Copyable {
  private struct Name: Hashable {
    let utf8: UnsafeRawBufferPointer

    static func == (a: Name, b: Name) -> Bool { compareKeys(a.utf8, b.utf8) == 0 }
    func hash(into hasher: inout Hasher) { hasher.combine(bytes: utf8) }
  }

  private var all: [Name: CompressedPointer] = [:]
  private var last: CompressedPointer?
  private var sweepAt = 8
  private var buffer: UnsafeMutablePointer<ScratchBuffer>?

  package init() {}

  deinit {
    for tree in all.values { tree.deinitialize(count: 1).deallocate() }
    buffer?.pointee.free()
    buffer?.deallocate()
  }

  /// Frees the memory of a large value. The transaction has ended.
  package func trim() { buffer?.pointee.trim() }

  /// Nil if the snapshot has no compressed tree of that name. The result is valid while the snapshot is pinned.
  package mutating func find(
    _ name: UnsafeRawBufferPointer, in snapshot: SnapshotView, of database: @autoclosure () -> Database
  )
    throws(DatabaseError) -> CompressedPointer?
  {
    try find(name, in: .snapshot(snapshot), database().dictionaries)
  }

  /// In a batch, call this again after each edit.
  @inline(__always) mutating func find(
    _ name: UnsafeRawBufferPointer, in source: CompressedTree.Source, _ cache: @autoclosure () -> DictionaryCache
  ) throws(DatabaseError) -> CompressedPointer? {
    if last.map({ compareKeys($0.pointee.utf8, name) }) != 0 { last = all[Name(utf8: name)] }
    if let last, last.pointee.version == source.version { return last }
    guard !name.isEmpty, let found = try source.find(compressed: name) else { return nil }
    let tree = last ?? add(name, found, source, cache())
    try tree.pointee.follow(found, in: source)
    return tree
  }

  @inline(never) private mutating func add(
    _ name: UnsafeRawBufferPointer, _ found: (slice: TreeSlice, place: TreePlace), _ source: CompressedTree.Source,
    _ cache: DictionaryCache
  ) -> CompressedPointer {
    Forks.delay()
    defer { Forks.allow() }
    if all.count >= sweepAt { sweep(source) }
    let buffer = self.buffer ?? .allocate(capacity: 1)
    if exchange(&self.buffer, with: buffer) == nil { buffer.initialize(to: ScratchBuffer()) }
    let tree = CompressedPointer.allocate(capacity: 1)
    tree.initialize(to: CompressedTree(name, found, in: source, cache, buffer))
    all[Name(utf8: tree.pointee.utf8)] = tree
    last = tree
    return tree
  }

  /// Forgets the trees that have been dropped, unless this transaction has used them.
  private mutating func sweep(_ source: CompressedTree.Source) {
    for (name, tree) in Array(all) where tree.pointee.version.transaction != source.version.transaction {
      guard (try? source.find(compressed: name.utf8)) == nil else { continue }
      all[name] = nil
      tree.deinitialize(count: 1).deallocate()
    }
    sweepAt = max(8, 2 * all.count)
  }
}
