// Loads the entries of an old file into an empty file, which becomes a database of the current version.

import CNeedletail

extension OldDatabase {
  /// The bytes of entries between two reports of progress.
  private static var progressBytes: Int { 1 << 20 }

  /// Returns the copy's bytes in use. Nothing is synced, and `copy` stays open.
  func load(into copy: FileLock, path: String, _ wanted: DatabaseOptions) throws(DatabaseError) -> UInt64 {
    try verifyIfFallback()
    var options = DatabaseOptions()
    (options.hugePages, options.reservesAhead) = (wanted.hugePages, wanted.reservesAhead)
    options.reservation = max(options.reservation, wanted.reservation)
    // Appends never return to a page, so more memory would not help.
    options.updateMemory = min(wanted.updateMemory ?? .max, 16 << 20)
    (options.isCopy, options.syncInterval, options.readersMax, options.slack) = (true, nil, 1, 0)
    nt_overwrite_in_place(copy.borrowedDescriptor)
    let store = try FilePageStore(copy.borrowedDescriptor, lock: copy, path: path, as: .writer, options)
    defer { store.close() }
    try Database.format(store, pageSize: pageSize, storeID: storeID, checkpoint: Conversion.freshCheckpoint - 2)
    let database = try Database(store: store, path: path, options: options)
    defer { database.close() }

    try database.beginBatch()
    do throws(DatabaseError) { try append(to: database.batch, progress: wanted.conversionProgress) } catch {
      database.abortBatch()
      throw error
    }
    try database.commitBatch(nil)
    database.withRole { if $0.newestTransaction < transaction { database.republish(&$0, transaction: transaction) } }
    // Fill both slots. If one decays later, the other must not be an empty database.
    try database.checkpoint(force: true)
    if !mutant(.copyKeepsEmptySlot) { try database.checkpoint(force: true) }
    return database.withRole { _ in UInt64(database.space.livePages * pageSize) }
  }

  private func append(to batch: WriteBatch, progress: ((UInt64, UInt64) -> Void)?) throws(DatabaseError) {
    let ids = try batch.makeTrees(trees.map(\.name))
    for (i, word) in words.enumerated() { batch.setWord(i, word) }
    let (total, keyMax) = (trees.reduce(0) { $0 + $1.entries }, batch.geometry.keyMax)
    var (entries, bytes): (UInt64, Int) = (0, 0)
    progress?(0, total)
    let walk = walk { (_, _, _, error) throws(DatabaseError) in throw error }
    for id in ids {
      try walk.visit(tree: Int(id.raw)) { (_, entry) throws(DatabaseError) in
        // `putLast` would take a stored long key for a whole one.
        if entry.storedKey.count <= keyMax {
          try batch.putLast(id, entry.storedKey, entry.storedValue)
        } else {
          try batch.putStored(id, entry.storedKey, entry.storedValue)
        }
        try batch.spillIfNeeded()
        entries += 1
        bytes += entry.storedKey.count + entry.storedValue.count
        guard bytes >= Self.progressBytes || entries == total else { return }
        bytes = 0
        progress?(entries, total)
      }
    }
  }
}
