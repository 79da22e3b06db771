// Bulk-loads sorted records into a new database file, for restores and compacted copies. The file gets its final name
// only when it is complete and durable.

import Glibc
import NeedletailBackend

/// Not thread-safe. Releasing it without `finish` removes the temporary file.
package final class DatabaseLoader {
  /// Records are inserted in batches of this size. Each batch rewrites the few pages at the tree's right edge.
  private static let batchBytes = 4 << 20
  private static let batchEntries = 16384

  package let path: String
  private let temporaryPath: String
  private let database: Database
  private var isOpen = true
  /// The pending records: each one's tree, and the end offsets of its key and value in `bytes`.
  private var entries: [(tree: Int, keyEnd: Int, valueEnd: Int)] = []
  private var bytes: [UInt8] = []
  private var trees: [TreeID] = []

  /// Creates the trees in the given order, so that they keep their numbers. Throws `exists` if `path` exists.
  package init(_ path: String, pageSize: Int, trees names: [String]) throws(SnapshotError) {
    self.path = path
    guard access(path, F_OK) != 0 else { throw .exists(path: path) }
    temporaryPath = "\(path).restoring-\(getpid())"
    unlink(temporaryPath)
    var options = DatabaseOptions()
    options.pageSize = pageSize
    options.readersMax = 1
    // `finish` syncs explicitly, and an abandoned file is removed.
    options.savesAtClose = false
    do throws(DatabaseError) {
      database = try Database.open(temporaryPath, options)
    } catch {
      // `deinit` does not run for a partly initialized object, and a full disk may have left a file.
      unlink(temporaryPath)
      throw .database(error)
    }
    try write { batch throws(DatabaseError) in
      self.trees = try batch.makeTrees(names)
    }
  }

  package var geometry: PageGeometry { database.geometry }

  deinit { abandon() }

  /// Records must arrive tree by tree, in ascending key order. Otherwise the load fails with `unsorted`.
  package func add(
    tree: Int, _ key: UnsafeRawBufferPointer, _ value: UnsafeRawBufferPointer
  ) throws(SnapshotError) {
    bytes.append(contentsOf: key)
    let keyEnd = bytes.count
    bytes.append(contentsOf: value)
    entries.append((tree, keyEnd, bytes.count))
    if bytes.count >= Self.batchBytes || entries.count >= Self.batchEntries { try flush() }
  }

  /// Loads entries in any other way.
  func update(_ body: (borrowing Update) throws -> Void) throws(SnapshotError) {
    try converting { try database.update(.published, body) }
  }

  /// Stores the user words, makes the file durable, and gives it its final name.
  package func finish(words: [UInt64]) throws(SnapshotError) {
    try flush()
    try write { batch throws(DatabaseError) in
      for (i, word) in words.enumerated() { batch.setWord(i, word) }
    }
    do { try database.checkpoint() } catch { throw .database(error) }
    database.close()
    isOpen = false
    defer { unlink(temporaryPath) }
    try AtomicFile.publish(temporaryPath, as: path)
  }

  private func abandon() {
    guard isOpen else { return }
    isOpen = false
    database.close()
    unlink(temporaryPath)
  }

  private func flush() throws(SnapshotError) {
    guard !entries.isEmpty else { return }
    try write { batch throws(DatabaseError) in
      try self.bytes.withBytes { (bytes) throws(DatabaseError) in
        var start = 0
        for entry in self.entries {
          try batch.append(
            self.trees[entry.tree], UnsafeRawBufferPointer(rebasing: bytes[start..<entry.keyEnd]),
            UnsafeRawBufferPointer(rebasing: bytes[entry.keyEnd..<entry.valueEnd]))
          start = entry.valueEnd
        }
      }
    }
    entries.removeAll(keepingCapacity: true)
    bytes.removeAll(keepingCapacity: bytes.capacity <= 4 * Self.batchBytes)
  }

  private func write(_ body: (WriteBatch) throws(DatabaseError) -> Void) throws(SnapshotError) {
    try converting { try database.write { batch in try body(batch) } }
  }
}

func converting<R>(_ body: () throws -> R) throws(SnapshotError) -> R {
  do { return try body() } catch {
    throw (error as? DatabaseError).map { .database($0) } ?? error as? SnapshotError ?? .library("\(error)")
  }
}
