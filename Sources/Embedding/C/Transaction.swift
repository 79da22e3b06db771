// What an `nt_txn` points to, and how it finds trees.

import CNeedletailAPI
import NeedletailBackend
import NeedletailLocal

typealias TransactionPointer = UnsafeMutablePointer<Transaction>

struct Transaction: ~Copyable {
  /// A read transaction is open.
  var isReading = false
  let home: HomeProcess.Mark
  let owner: DatabasePointer
  let defaultTree: TreePointer
  var trees = TreeCache()
  var id: UInt64 = 0
  /// The first of the open cursors.
  var cursors: CursorPointer?
  /// A closed cursor, so that opening the next one allocates nothing.
  var spareCursor: CursorPointer?
  /// The result of `nt_tree_names`, in one allocation.
  var names: UnsafeMutableRawPointer?
  /// Whether `names` or a decoded value may have to be freed.
  var hasResults = false

  // Read transactions.
  let pooled: PooledReader?
  let reader: ReaderHandle?
  var snapshot: SnapshotView?
  var compressedTrees = CompressedTrees()

  // The write transaction.
  var write: OpenWrite?
  var durability = Durability.durable
  /// Counts the edits. A cursor compares it with its saved count to find out whether it must seek again.
  var edits: UInt64 = 0
  /// Whether the caller has received a pointer into pages that an edit can change.
  var hasLent = false

  /// Set instead of `snapshot` by `nt_local_begin`.
  var local: LocalView?
}

extension TransactionPointer {
  static func make(
    owner: DatabasePointer, home: HomeProcess.Mark, defaultTree: TreePointer, reader: PooledReader?
  ) -> TransactionPointer {
    let transaction = allocateCacheLines()
    transaction.initialize(
      to: Transaction(home: home, owner: owner, defaultTree: defaultTree, pooled: reader, reader: reader?.handle))
    return transaction
  }

  func destroy() {
    pointee.trees.free()
    pointee.spareCursor?.destroy()
    deinitialize(count: 1).deallocate()
  }

  @inline(__always) init(checking txn: OpaquePointer?) throws(Failure) {
    guard let txn else { throw .null }
    self.init(txn)
    guard _fastPath(pointee.home.isHere) else { throw .forked }
    if _slowPath(!isReading) { try resumeWrite() }
  }

  @inline(__always) var isReading: Bool { pointee.isReading }

  /// Ends a read transaction, and frees the database if it is closed and this was its last one.
  @inline(__always) func endRead() {
    releaseResults()
    pointee.isReading = false
    if _slowPath(pointee.pooled.unsafelyUnwrapped.end()) { pointee.owner.destroy() }
  }

  @inline(never) private func resumeWrite() throws(Failure) {
    guard let write = pointee.write else { throw .ended }
    try engine { () throws(DatabaseError) in try write.resume() }
  }

  /// Frees what lasts only as long as the transaction.
  @inline(__always) func releaseResults() {
    while let cursor = pointee.cursors { cursor.detach() }
    if _slowPath(pointee.hasResults) { freeResults() }
  }

  @inline(never) private func freeResults() {
    pointee.names.take()?.deallocate()
    pointee.compressedTrees.trim()
    pointee.hasResults = false
  }

  // MARK: Trees

  /// A transaction of `nt_local_begin` does not show the store's trees.
  func checkHasTrees() throws(Failure) {
    guard pointee.local == nil else { throw .localHandle }
  }

  @inline(__always) func tree(_ tree: OpaquePointer?) -> TreePointer { TreePointer(tree) ?? pointee.defaultTree }

  /// The tree as the transaction sees it now. A pointer, valid until the next call: copying a slice slows a get down.
  @inline(__always) func slice(of tree: TreePointer) throws(Failure) -> UnsafePointer<TreeSlice> {
    if let cached = cachedSlice(of: tree) { return cached }
    // The search may replace the cache.
    let index = try findSlice(of: tree)
    return UnsafePointer(pointee.trees.slices + index)
  }

  @inline(__always) func cachedSlice(of tree: TreePointer) -> UnsafePointer<TreeSlice>? {
    let index = pointee.trees.index(of: tree)
    let entry = pointee.trees.entries + index
    guard _fastPath(Int(bitPattern: entry.pointee.tree) == Int(bitPattern: tree)),
      _fastPath(entry.pointee.transaction == pointee.id)
    else { return nil }
    return UnsafePointer(pointee.trees.slices + index)
  }

  /// What decodes the values of the last `slice` or `place`, which was that of `tree`. Nil if they are plain.
  @inline(__always) func decoder(of tree: TreePointer) -> CompressedPointer? {
    pointee.trees.entries[pointee.trees.index(of: tree)].compressed
  }

  /// Returns its index in the cache.
  @inline(never) private func findSlice(of tree: TreePointer) throws(Failure) -> Int {
    if let write = pointee.write {
      let place = try place(of: tree, write)
      pointee.hasLent = true
      pointee.trees.slices[0] = try engine { () throws(DatabaseError) in try write.slice(place) }
      return 0
    }
    let index = pointee.trees.index(of: tree)
    guard pointee.trees.entries[index].compressedIn == pointee.id, pointee.trees.entries[index].tree == tree else {
      return try findInSnapshot(tree)
    }
    pointee.hasResults = true
    return index
  }

  @inline(never) private func findInSnapshot(_ tree: TreePointer) throws(Failure) -> Int {
    try checkOwner(of: tree)
    try checkHasTrees()
    guard let snapshot = pointee.snapshot else { throw .ended }
    let plain = try engine { () throws(DatabaseError) in try snapshot.slice(named: tree.pointee.utf8) }
    let compressed = plain == nil ? try compressedTree(tree) : nil
    let index = pointee.trees.claim(for: tree)
    pointee.trees.slices[index] = plain ?? compressed?.pointee.slice ?? snapshot.emptySlice
    pointee.trees.entries[index].compressed = compressed
    // The next transaction must not inherit the effect of `nt_txn_check_entries`.
    guard !snapshot.checksEntries else { return index }
    if compressed == nil {
      pointee.trees.entries[index].transaction = pointee.id
    } else {
      pointee.trees.entries[index].compressedIn = pointee.id
    }
    return index
  }

  /// Nil for the default tree before it is written.
  @inline(__always) func place(of tree: TreePointer, _ write: OpenWrite) throws(Failure) -> TreePlace? {
    if let place = cachedPlace(of: tree, write) { place } else { try findPlace(of: tree, write) }
  }

  /// Only that of a plain tree is cached.
  @inline(__always) func cachedPlace(of tree: TreePointer, _ write: OpenWrite) -> TreePlace? {
    let cached = pointee.trees.entries + pointee.trees.index(of: tree)
    return cached.pointee.tree == tree && cached.pointee.version == write.treeSlotGeneration
      ? cached.pointee.place : nil
  }

  @inline(never) func findPlace(of tree: TreePointer, _ write: OpenWrite) throws(Failure) -> TreePlace? {
    try checkOwner(of: tree)
    let plain = try engine { () throws(DatabaseError) in try write.place(named: tree.pointee.name) }
    let compressed = plain == nil ? try compressedTree(tree) : nil
    let index = pointee.trees.claim(for: tree)
    pointee.trees.entries[index] = .init(
      tree: tree, version: write.treeSlotGeneration, place: plain, compressed: compressed)
    return plain ?? compressed?.pointee.place
  }

  /// For a name that no plain tree has. Nil for the default tree before it is written.
  private func compressedTree(_ tree: TreePointer) throws(Failure) -> CompressedPointer? {
    let found = try findCompressed(tree.pointee.utf8, accepts: tree.pointee.acceptsCompressed)
    guard found != nil || tree.pointee.name == TreeRegistry.defaultName else {
      throw Failure(.noSuchTree(tree.pointee.name))
    }
    return found
  }

  /// Throws if there is such a tree, unless the caller `accepts` it.
  func findCompressed(_ name: UnsafeRawBufferPointer, accepts: Bool) throws(Failure) -> CompressedPointer? {
    let found = try engine { () throws(DatabaseError) -> CompressedPointer? in
      if let write = pointee.write { return try write.compressedTree(named: name) }
      guard let snapshot = pointee.snapshot else { return nil }
      return try pointee.compressedTrees.find(name, in: snapshot, of: pointee.owner.pointee.database)
    }
    guard let found else { return nil }
    guard accepts else { throw Failure(.compressedTree(String(decoding: name, as: UTF8.self))) }
    pointee.hasResults = true
    return found
  }

  private func checkOwner(of tree: TreePointer) throws(Failure) {
    guard tree.pointee.owner == pointee.owner else { throw .invalid("the tree belongs to another database") }
  }

  // MARK: Edits

  func checkedWrite() throws(Failure) -> OpenWrite {
    guard let write = pointee.write else {
      throw Failure(NT_NOT_WRITABLE, "the transaction is read-only: begin it with NT_WRITE")
    }
    return write
  }

  /// To be called before every edit.
  func beginEdit() throws(Failure) -> OpenWrite {
    let write = try checkedWrite()
    pointee.edits &+= 1
    return write
  }

  /// Calls `body` with `bytes`, or with a copy if `hasLent` is set. The C caller's bytes may then lie in the page that
  /// the edit changes. More than `movableMax` bytes cannot.
  @inline(__always) func withStable<R>(
    _ bytes: UnsafeRawBufferPointer, movableMax: @autoclosure () -> Int = .max,
    _ body: (UnsafeRawBufferPointer) throws(DatabaseError) -> R
  ) throws(DatabaseError) -> R {
    guard pointee.hasLent, bytes.count <= movableMax() else { return try body(bytes) }
    // As `Allocation.withTemporary`, which another module could only call without specialization.
    let large = bytes.count > 1024 ? try Allocation.heap(bytes.count) : nil
    defer { large?.deallocate() }
    return try withUnsafeTemporaryAllocation(byteCount: large == nil ? bytes.count : 0, alignment: 8) {
      (small) throws(DatabaseError) in
      let copy = UnsafeMutableRawBufferPointer(start: large ?? small.baseAddress, count: bytes.count)
      copy.copyMemory(from: bytes)
      return try body(UnsafeRawBufferPointer(copy))
    }
  }

  /// Returns NT_OK or NT_NOT_FOUND.
  func delete(_ key: UnsafeRawBufferPointer, in tree: TreePointer) throws(Failure) -> Int {
    let write = try beginEdit()
    guard let place = try place(of: tree, write) else { return NT_NOT_FOUND }
    let existed = try engine { () throws(DatabaseError) in
      try withStable(key) { (key) throws(DatabaseError) in try write.delete(key, in: place) }
    }
    return existed ? NT_OK : NT_NOT_FOUND
  }
}
