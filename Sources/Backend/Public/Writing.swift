// The write API for embedding programs.

import Synchronization

/// The guarantee that holds when `update` returns.
public enum Durability: Sendable {
  /// The update is visible to readers, and becomes durable after `DatabaseOptions.syncInterval`, or at the next `sync`,
  /// durable update or `close`. It survives the death of the process. Until it is durable, a failure of the machine or
  /// a failed sync can lose the whole update, but never a part of it. The call waits for the disk only if it follows a
  /// durable update that is still being synced.
  case published
  /// The update has been synced to disk. Readers see it only after that sync.
  case durable
}

/// A write transaction. It is valid only inside the closure passed to `Database.update(_:_:)`.
///
/// A large update writes its changes to free pages of the file between edits, which bounds its memory. If that write
/// fails, the edit throws `noSpace` or `io`, and the update is rolled back even if the closure catches the error.
///
/// A call that lacks memory throws `outOfMemory`. If a key or a value did not fit, the update can continue. If its
/// pages did not fit, it is rolled back in the same way.
public struct Update: ~Copyable, ~Escapable {
  let batch: WriteBatch

  @_lifetime(immortal)
  fileprivate init(_ batch: WriteBatch) { self.batch = batch }

  /// Returns the tree with the given name, and creates it if it does not exist.
  ///
  /// The first 48 trees with names of up to 31 bytes are the fastest. Throws `treeName` unless the name has 1 to 32,768
  /// bytes, and `compressedTree`.
  public func tree(_ name: String) throws(DatabaseError) -> TreeName {
    let place = try batch.findOrCreateTree(name)
    return TreeName(name: name, place: place, treeSlotGeneration: batch.catalog.generation)
  }

  /// Removes the named tree and all its entries. Returns false if it does not exist. O(pages), like `deleteAll`.
  ///
  /// Snapshots that began earlier still see the tree. Calls with its `TreeName` throw `noSuchTree` until a tree of that
  /// name is created again.
  @discardableResult
  public func dropTree(_ name: String) throws(DatabaseError) -> Bool {
    try batch.removeTree(name)
  }

  /// Gives a tree another name. Returns false, and changes nothing, if there is no tree named `name`.
  ///
  /// The entries stay where they are, unless one of the first 48 trees gets a name of more than 31 bytes, or another
  /// Unicode spelling of such a tree's name. That copies them, and if it fails, the update is rolled back. Snapshots that
  /// began earlier still see the old name. A `TreeName` stands for its name, so it does not follow the entries.
  ///
  /// Throws `treeExists` if a tree named `newName` exists, and `treeName` unless that name has 1 to 32,768 bytes.
  @discardableResult
  public func renameTree(_ name: String, to newName: String) throws(DatabaseError) -> Bool {
    try batch.renameTree(name, to: newName)
  }

  /// Sets `key` to `value`, copying both. O(log n).
  ///
  /// Throws `keyLength`, `valueLength`, `noSpace` or `corrupt`, and then leaves the entry unchanged.
  public func put(_ key: RawSpan, _ value: RawSpan, in tree: TreeName) throws(DatabaseError) {
    try batch.put(key, value, in: batch.place(of: tree))
  }

  /// Deletes `key`. Returns false if it was absent. O(log n). Throws `corrupt`.
  @discardableResult
  public func delete(_ key: RawSpan, in tree: TreeName) throws(DatabaseError) -> Bool {
    try batch.delete(key, in: batch.place(of: tree))
  }

  /// Deletes the keys from `from` (inclusive) to `to` (exclusive) and returns their number.
  ///
  /// Whole subtrees are removed at once, so the cost depends on the number of pages rather than entries. Throws
  /// `corrupt`, and then deletes nothing.
  @discardableResult
  public func delete(from: RawSpan, to: RawSpan, in tree: TreeName) throws(DatabaseError) -> UInt64 {
    try delete(lower: from.withUnsafeBytes { $0 }, upper: to.withUnsafeBytes { $0 }, in: tree)
  }

  /// Deletes every key of `tree` and returns their number. O(pages). Throws `corrupt`, and then deletes nothing.
  @discardableResult
  public func deleteAll(in tree: TreeName) throws(DatabaseError) -> UInt64 {
    try batch.deleteAll(in: batch.place(of: tree), named: tree.name)
  }

  /// Appends an entry after the last key of `tree`. Amortised O(1).
  ///
  /// Use this to load sorted input: it needs no search and leaves pages full. Throws `unsorted` if `key` is not greater
  /// than the last key, and the same errors as `put`.
  public func append(_ key: RawSpan, _ value: RawSpan, in tree: TreeName) throws(DatabaseError) {
    try batch.append(key, value, in: batch.place(of: tree))
  }

  /// Loads the parts of `tree` that edits of `keys` will need into the CPU caches. Changes no data.
  ///
  /// This helps with trees that are larger than the caches. Pass about 16 keys at a time.
  public func prefetch(_ keys: borrowing KeyList, in tree: TreeName) throws(DatabaseError) {
    let place = try batch.place(of: tree)
    guard place.packedID == 0 else { return }
    try keys.withKeys(for: batch.source) { (_, keys) in batch.prefetch(place.id, keys) }
  }

  /// Returns a copy of the value of `key`, including this update's changes, or nil. O(log n). Throws `corrupt`.
  public func get(_ key: RawSpan, in tree: TreeName) throws(DatabaseError) -> [UInt8]? {
    let place = try batch.place(of: tree)
    return try place.withKey(key) { (key) throws(DatabaseError) in
      try batch.get(place.id, key).map(Allocation.array)
    }
  }

  /// Returns whether the tree has `key`, including this update's changes, without reading or verifying its value.
  /// O(log n). Throws `corrupt`.
  @_disfavoredOverload
  public func contains(_ key: RawSpan, in tree: TreeName) throws(DatabaseError) -> Bool {
    let place = try batch.place(of: tree)
    return try place.withKey(key) { (key) throws(DatabaseError) in try batch.view(place.id).contains(key) }
  }

  /// Returns copies of the values of `keys`, in list order. If this update has not changed the tree, the cache misses
  /// of up to 16 lookups overlap. Throws `corrupt`.
  public func get(_ keys: borrowing KeyList, in tree: TreeName) throws(DatabaseError) -> [[UInt8]?] {
    let place = try batch.place(of: tree)
    let view = try batch.view(place.id)
    guard place.packedID == 0 else { return try get(place.stored(keys), view) }
    return try get(keys, view)
  }

  private func get(_ keys: borrowing KeyList, _ view: TreeView) throws(DatabaseError) -> [[UInt8]?] {
    var copies: [[UInt8]?] = []
    copies.reserveCapacity(keys.count)
    try keys.withKeys(for: view.source) { (_, keys) throws(DatabaseError) in
      try withUnsafeTemporaryAllocation(of: UnsafeRawBufferPointer?.self, capacity: keys.count) {
        (values) throws(DatabaseError) in
        guard let values = values.baseAddress else { return }
        try view.get(keys, into: values)
        for i in 0..<keys.count { copies.append(try values[i].map(Allocation.array)) }
      }
    }
    return copies
  }

  /// Returns the number of entries whose key is less than `key`, including this update's changes. O(log n). Throws
  /// `corrupt`.
  public func rank(of key: RawSpan, in tree: TreeName) throws(DatabaseError) -> UInt64 {
    let place = try batch.place(of: tree)
    let view = try batch.view(place.id)
    let first = place.packedID == 0 ? 0 : try view.ranks(ofPackedID: place.packedID).lowerBound
    return try place.withKey(key) { (key) throws(DatabaseError) in try view.rank(key) } - first
  }

  /// Returns the number of entries in `tree`, including this update's changes, or 0 if the tree was dropped. O(1) for
  /// the first 48 trees, O(log n) for the others.
  public func count(in tree: TreeName) -> UInt64 {
    do throws(DatabaseError) {
      let place = try batch.place(of: tree)
      guard place.packedID != 0 else { return batch.count(place.id) }
      return UInt64(try batch.view(place.id).ranks(ofPackedID: place.packedID).count)
    } catch {
      // Edits that are based on a wrong count must not be published.
      if case .noSuchTree = error {} else { batch.fail(error) }
      return 0
    }
  }
}

/// For `NeedletailTables` and the commands, which also use compressed trees. Their reads and deletions must not create a tree.
extension Update {
  /// Changes with every edit. A `TreeSlice` and its cursors are valid until then.
  package var edits: UInt64 { batch.edits }

  /// The values of a compressed tree need `putValue` and `value(of:in:)`.
  package func existingTree(_ name: String) throws(DatabaseError) -> TreeName? {
    try batch.locate(name).map {
      TreeName(name: name, place: $0.place, isCompressed: $0.isCompressed, treeSlotGeneration: batch.catalog.generation)
    }
  }

  /// As `existingTree`, but creates a missing tree.
  package func anyTree(_ name: String, createsCompressed: Bool = false) throws(DatabaseError) -> TreeName {
    if createsCompressed, try batch.locate(name) == nil { try batch.createCompressedTree(name) }
    if let tree = try existingTree(name) { return tree }
    return try tree(name)
  }

  /// `put` or `append` for a tree of either form.
  @inline(__always) package func putValue(_ key: RawSpan, _ value: RawSpan, in tree: TreeName, appends: Bool = false)
    throws(DatabaseError)
  {
    guard _slowPath(tree.isCompressed) else {
      return appends ? try append(key, value, in: tree) : try put(key, value, in: tree)
    }
    guard let compressed = try compressedTree(named: tree.name) else { throw .noSuchTree(tree.name) }
    try batch.put(key.withUnsafeBytes { $0 }, value.withUnsafeBytes { $0 }, in: compressed, appends: appends)
  }

  /// `get` for a tree of either form.
  package func value(of key: RawSpan, in tree: TreeName) throws(DatabaseError) -> [UInt8]? {
    guard let stored = try get(key, in: tree) else { return nil }
    guard tree.isCompressed, let compressed = try compressedTree(named: tree.name) else { return stored }
    return try stored.span.bytes.withUnsafeBytes { (stored) throws(DatabaseError) in
      try Allocation.array(of: compressed.pointee.decode(stored))
    }
  }

  /// Valid until the next edit.
  package func compressedTree(named name: String) throws(DatabaseError) -> CompressedPointer? {
    try batch.compressedTree(named: name)
  }

  /// Returns false unless the tree is compressed and empty.
  @discardableResult package func train(emptyTree name: String, on sample: TrainingSample) throws(DatabaseError) -> Bool
  {
    try batch.train(emptyTree: name, on: sample)
  }

  /// If `upper` is nil, the range includes the tree's last key.
  package func delete(lower: UnsafeRawBufferPointer, upper: UnsafeRawBufferPointer?, in tree: TreeName)
    throws(DatabaseError) -> UInt64
  {
    let place = try batch.place(of: tree)
    let count = try batch.delete(from: lower, to: upper, in: place)
    if tree.isCompressed, count > 0, try batch.slice(place).count() == 0 { try batch.resetDictionaries(of: tree.name) }
    return count
  }

  package var hasMigrated: Bool { batch.allocator.hasMigrated.load(ordering: .relaxed) }

  /// The tree's stored entries, after `checkKeyType` for a read.
  @inline(__always)
  package func slice(named name: String, keyType: ObjectIdentifier, _ check: KeyTypeCheck) throws
    -> (slice: TreeSlice, isCompressed: Bool)?
  {
    guard let (place, isCompressed) = try batch.locate(name) else { return nil }
    if batch.keyTypes.isDue(keyType, .read, in: place) {
      try batch.checkKeyType(keyType, .read, name, place, check, describe: nil)
    }
    return (try batch.slice(place), isCompressed)
  }

  package func mustCheck(keyType: ObjectIdentifier, for use: KeyUse, in tree: TreeName) -> Bool {
    batch.keyTypes.isDue(keyType, use, in: tree.place)
  }

  /// Calls `check`, unless the update has deleted from the tree. `describe` makes the tree's record when the update ends.
  package func checkKeyType(
    _ keyType: ObjectIdentifier, for use: KeyUse, in tree: TreeName, _ check: KeyTypeCheck,
    describe: @escaping KeyTypeDescription
  ) throws {
    try batch.checkKeyType(keyType, use, tree.name, tree.place, check, describe: describe)
  }
}

/// A handle that identifies a tree by name. It remains valid in later updates of the same database. Calls throw
/// `noSuchTree` while no tree has that name.
public struct TreeName: Sendable {
  let name: String
  let place: TreePlace
  /// Never set in a handle of the public API.
  var isCompressed = false
  /// The value of `TreeCatalog.generation` when `place` was found.
  let treeSlotGeneration: UInt64
}

extension WriteBatch {
  /// Resolves the handle, by name if a slot may have been reassigned since it was created.
  @inline(__always) func place(of tree: TreeName) throws(DatabaseError) -> TreePlace {
    if _fastPath(tree.treeSlotGeneration == catalog.generation) { return tree.place }
    return try findAgain(tree)
  }

  @inline(never) private func findAgain(_ tree: TreeName) throws(DatabaseError) -> TreePlace {
    guard let found = try locate(tree.name) else { throw .noSuchTree(tree.name) }
    guard found.isCompressed == tree.isCompressed else {
      throw found.isCompressed ? .compressedTree(tree.name) : .noSuchTree(tree.name)
    }
    return found.place
  }

  func cursor(_ tree: TreeName) throws(DatabaseError) -> EntryCursor {
    let place = try place(of: tree)
    return EntryCursor(try view(place.id), place)
  }
}

extension Database {
  /// Runs `body` as a write transaction and commits its edits atomically, or rolls them back if `body` throws.
  ///
  /// By default the call returns when the edits are on disk. Updates run one at a time, but concurrent ones share their
  /// syncs, so `body` may see an update that is still waiting for its own.
  ///
  /// Rethrows errors from `body`. Also throws `noSpace` (the update is rolled back), `io` (it may or may not be saved),
  /// `noSpaceToSync`, `replaced`, `readOnly`, `latched`, `closed`, `insideUpdate` or `forked`.
  public func update<R>(_ durability: Durability = .durable, _ body: (borrowing Update) throws -> R) throws -> R {
    let (result, commit) = try publishUpdate(durability, body)
    try complete(commit)
    return result
  }

  func publishUpdate<R>(_ durability: Durability, _ body: (borrowing Update) throws -> R) throws -> (R, PendingCommit) {
    try beginUpdate(durability)
    let result: R
    do {
      result = try body(Update(batch))
      try batch.recordKeyTypes()
    } catch {
      abortBatch()
      throw error
    }
    return (result, try commitBatch(durability))
  }

  /// Makes all published updates durable. This takes two disk syncs, or none if nothing has changed. If writers take
  /// turns, it includes the updates of other processes, even of killed ones. It does not wait for an open update, and
  /// may be called inside one.
  ///
  /// Throws `io`, `noSpace`, `latched`, `closed`, or `forked`.
  public func sync() throws(DatabaseError) {
    try checkpoint()
    try pathWatch?.checkNameAfterSync()
    try syncOtherWriters()
  }
}
