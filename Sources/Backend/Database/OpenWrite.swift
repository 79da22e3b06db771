// A write transaction without a closure, for callers in other languages.

import NeedletailThreads

/// Holds the writer lock from `Database.beginWrite` until `commit` or `abort`. One thread at a time may use it, and the
/// caller keeps the database alive. An edit invalidates all that was read before, and its arguments must not point
/// into that.
package struct OpenWrite {
  private unowned(unsafe) let database: Database
  private unowned(unsafe) let batch: WriteBatch

  fileprivate init(_ database: Database) {
    self.database = database
    batch = database.batch
  }

  package var transaction: UInt64 { batch.transaction }

  /// Changes whenever a `TreePlace` that was found earlier may have become wrong.
  package var placesVersion: UInt64 { batch.placesGiven }

  /// Makes the calling thread the writer, so that its own calls fail instead of waiting for this transaction. Throws
  /// the error that has made a commit impossible, if there is one.
  package func resume() throws(DatabaseError) {
    database.writerLock.adopt()
    if let failure = batch.failure { throw failure }
  }

  package func commit(_ durability: Durability) throws(DatabaseError) {
    database.writerLock.adopt()
    // Without changes there is nothing to publish, but what the transaction has read must become durable.
    let newest = batch.isChanged ? batch.transaction : batch.transaction - 1
    do throws(DatabaseError) { try database.commitBatch() } catch {
      abort()
      throw error
    }
    database.endBatch()
    if durability == .durable { try database.makeDurable(newest) }
  }

  package func abort() {
    database.writerLock.adopt()
    database.abortBatch()
    database.endBatch()
  }

  // MARK: Trees

  package func place(named name: String) throws(DatabaseError) -> TreePlace? { try batch.place(named: name) }

  /// A tree without entries if `place` is nil.
  package func slice(_ place: TreePlace?) throws(DatabaseError) -> TreeSlice {
    guard let place else { return TreeSlice(view: TreeView(source: batch.source, root: .empty), share: 0) }
    return TreeSlice(view: try batch.view(place.id), share: place.share)
  }

  package func treeNames() throws(DatabaseError) -> [String] {
    let own = batch.names.prefix(namedTreesMax).filter { !$0.isEmpty }
    return own + (batch.hasSharedTree ? try batch.view(sharedTree).sharedNames() : [])
  }

  // MARK: Edits

  // Each edit spills afterwards, when its arguments are no longer needed.

  package func createTree(_ name: String) throws(DatabaseError) -> TreePlace {
    let place = try batch.openPlace(name)
    try batch.spillIfLarge()
    return place
  }

  package func dropTree(_ name: String) throws(DatabaseError) {
    _ = try batch.edit(isDeletion: true) { () throws(DatabaseError) in try batch.dropPlace(name) }
  }

  package func deleteAll(in place: TreePlace) throws(DatabaseError) {
    _ = try batch.edit(isDeletion: true) { () throws(DatabaseError) in try batch.deleteAll(place) }
  }

  package func put(
    _ key: UnsafeRawBufferPointer, _ value: UnsafeRawBufferPointer, in place: TreePlace
  ) throws(DatabaseError) {
    try place.withKey(key.bytes) { (key) throws(DatabaseError) in try batch.put(place.id, key, value) }
    try batch.spillIfLarge()
  }

  /// Throws `unsorted` unless `key` is greater than the tree's last key.
  package func append(
    _ key: UnsafeRawBufferPointer, _ value: UnsafeRawBufferPointer, in place: TreePlace
  ) throws(DatabaseError) {
    guard place.share == 0 else {
      // The entries of other trees follow this tree's last entry.
      var cursor = try slice(place).cursor()
      if try cursor.seek(key) { throw .unsorted }
      return try put(key, value, in: place)
    }
    try batch.append(place.id, key, value)
    try batch.spillIfLarge()
  }

  package func delete(_ key: UnsafeRawBufferPointer, in place: TreePlace) throws(DatabaseError) -> Bool {
    let existed = try place.withKey(key.bytes) { (key) throws(DatabaseError) in try batch.delete(place.id, key) }
    if existed { try batch.spillIfLarge(isDeletion: true) }
    return existed
  }
}

extension Database {
  /// Waits for the previous write transaction. Throws as `write` does.
  package func beginWrite() throws(DatabaseError) -> OpenWrite {
    makeRoom()
    try beginBatch()
    writerLock.adopt()
    return OpenWrite(self)
  }
}
