// A write transaction without a closure, for callers in other languages.

import NeedletailSystem

/// Holds the writer's role from `Database.beginWrite` until `commit` or `abort`. One thread at a time may use it, and the
/// caller keeps the database alive. An edit invalidates the results of earlier reads, and its arguments must not point
/// into them. The exception is a value above `leafValueMax`.
package struct OpenWrite {
  private unowned(unsafe) let database: Database
  private let openBatch: Unmanaged<WriteBatch>
  private let role: Unmanaged<Lock>
  private var batch: WriteBatch { openBatch.takeUnretainedValue() }

  fileprivate init(_ database: Database) {
    self.database = database
    (openBatch, role) = (.passUnretained(database.batch), .passUnretained(database.role))
  }

  /// `batch` without reference counting, which would take a sixth of an edit's time.
  @inline(__always) private func withBatch<R>(_ body: (WriteBatch) throws(DatabaseError) -> R) throws(DatabaseError)
    -> R
  {
    try openBatch._withUnsafeGuaranteedRef { batch in
      Result { () throws(DatabaseError) in try body(batch) }
    }.get()
  }

  package var transaction: UInt64 { batch.transaction }

  /// Whether the writer's recent reads have missed the page cache.
  package var isCold: Bool { openBatch._withUnsafeGuaranteedRef { $0.isCold } }

  /// A longer value cannot lie in a leaf, and a put copies it before it moves or frees any overflow run.
  package var leafValueMax: Int { openBatch._withUnsafeGuaranteedRef { $0.geometry.entryMax } }

  /// Changes whenever a `TreePlace` that was found earlier may have become wrong.
  package var treeSlotGeneration: UInt64 { batch.catalog.generation }

  /// Makes the calling thread the owner of the writer's role. A call on this thread that would wait for this transaction
  /// then fails instead of deadlocking. Throws the error that has made a commit impossible, if there is one.
  package func resume() throws(DatabaseError) {
    role._withUnsafeGuaranteedRef { $0.adopt() }
    if _slowPath(openBatch._withUnsafeGuaranteedRef { $0.hasFailed }) { try batch.throwFailure() }
  }

  /// Overrides `DatabaseOptions.updateMemory` for this transaction.
  package func setMemory(bytes: Int?) { batch.setMemory(bytes: bytes) }

  /// Ends the writer's role. The caller must pass the result to `Database.complete`.
  package func commit(_ durability: Durability) throws(DatabaseError) -> PendingCommit {
    database.role.adopt()
    return try database.commitBatch(durability)
  }

  package func abort() {
    database.role.adopt()
    database.abortBatch()
  }

  // MARK: Trees

  package func place(named name: String) throws(DatabaseError) -> TreePlace? { try batch.place(named: name) }

  /// Valid until the next edit.
  package func compressedTree(named name: UnsafeRawBufferPointer) throws(DatabaseError) -> CompressedPointer? {
    try withBatch { (batch) throws(DatabaseError) in try batch.compressedTree(named: name) }
  }

  /// A tree without entries if `place` is nil.
  package func slice(_ place: TreePlace?) throws(DatabaseError) -> TreeSlice {
    guard let place else { return TreeSlice(view: TreeView(source: batch.source, root: .empty), packedID: 0) }
    return try withBatch { (batch) throws(DatabaseError) in try batch.slice(place) }
  }

  package func treeNames() throws(DatabaseError) -> [String] {
    let own = batch.catalog.names.prefix(namedTreesMax).filter { !$0.isEmpty }
    let packed = batch.catalog.hasContainer ? try batch.view(containerTree).packedNames() : []
    return CompressedName.names(ofStored: own + packed)
  }

  // MARK: Edits

  /// Only a database's first edits delay forks. They instantiate the types that edits use, and the delay's two atomic
  /// operations would slow every bulk load.
  @inline(__always) private func edit<R>(_ body: (WriteBatch) throws(DatabaseError) -> R) throws(DatabaseError) -> R {
    let delaysForks = batch.edits < 4096
    if delaysForks { Forks.delay() }
    defer { if delaysForks { Forks.allow() } }
    return try withBatch(body)
  }

  /// `spills`: false if a put follows, which spills in its place. Overflow values that were read earlier then stay valid.
  package func createTree(_ name: String, spills: Bool = true) throws(DatabaseError) -> TreePlace {
    try edit { (batch) throws(DatabaseError) in spills ? try batch.findOrCreateTree(name) : try batch.openPlace(name) }
  }

  package func createCompressedTree(_ name: String) throws(DatabaseError) {
    try edit { (batch) throws(DatabaseError) in try batch.createCompressedTree(name) }
  }

  /// Returns false unless the tree is compressed and empty.
  package func train(emptyTree name: String, on sample: TrainingSample) throws(DatabaseError) -> Bool {
    try edit { (batch) throws(DatabaseError) in try batch.train(emptyTree: name, on: sample) }
  }

  package func dropTree(_ name: String) throws(DatabaseError) {
    _ = try edit { (batch) throws(DatabaseError) in try batch.removeTree(name) }
  }

  package func renameTree(_ name: String, to newName: String) throws(DatabaseError) {
    _ = try edit { (batch) throws(DatabaseError) in try batch.renameTree(name, to: newName) }
  }

  /// If `to` is nil, the range includes the tree's last key.
  package func delete(from: UnsafeRawBufferPointer, to: UnsafeRawBufferPointer?, in place: TreePlace)
    throws(DatabaseError) -> UInt64
  {
    try edit { (batch) throws(DatabaseError) in try batch.delete(from: from, to: to, in: place) }
  }

  package func deleteAll(in place: TreePlace, named name: String) throws(DatabaseError) {
    _ = try edit { (batch) throws(DatabaseError) in try batch.deleteAll(in: place, named: name) }
  }

  package func put(
    _ key: UnsafeRawBufferPointer, _ value: UnsafeRawBufferPointer, in place: TreePlace
  ) throws(DatabaseError) {
    try edit { (batch) throws(DatabaseError) in try batch.put(key.bytes, value.bytes, in: place) }
  }

  /// Throws `unsorted` unless `key` is greater than the tree's last key.
  package func append(
    _ key: UnsafeRawBufferPointer, _ value: UnsafeRawBufferPointer, in place: TreePlace
  ) throws(DatabaseError) {
    try edit { (batch) throws(DatabaseError) in try batch.append(key.bytes, value.bytes, in: place) }
  }

  package func put(
    _ key: UnsafeRawBufferPointer, _ value: UnsafeRawBufferPointer, in tree: CompressedPointer, appends: Bool
  ) throws(DatabaseError) {
    try edit { (batch) throws(DatabaseError) in try batch.put(key, value, in: tree, appends: appends) }
  }

  package func delete(_ key: UnsafeRawBufferPointer, in place: TreePlace) throws(DatabaseError) -> Bool {
    try edit { (batch) throws(DatabaseError) in try batch.delete(key.bytes, in: place) }
  }

  /// After a successful `delete`, as `EntryCursor.followEdit`.
  package func moveToLastEdit(_ cursor: inout EntryCursor, in place: TreePlace) -> Bool {
    openBatch._withUnsafeGuaranteedRef { cursor.followEdit(of: $0, in: place) }
  }
}

extension Database {
  /// Waits for the previous write transaction. Throws as `write` does, or `timedOut` if another process still has the turn at
  /// the monotonic time `turnBy_ns`.
  package func beginWrite(_ durability: Durability = .durable, turnBy_ns: UInt64 = .max) throws(DatabaseError)
    -> OpenWrite
  {
    try beginUpdate(durability, turnBy_ns: turnBy_ns)
    role.adopt()
    return OpenWrite(self)
  }
}
