// Loads sorted records into a new database file, for restores and copies. The file gets its final name only when it is
// complete and durable.

import Glibc
import NeedletailSystem

/// Used by one thread. Releasing it without `finish` removes the temporary file.
package final class NewDatabase {
  /// Records are committed in batches of this size. Each batch rewrites the few pages at the tree's right edge.
  private static let batchBytes = 4 << 20

  package let path: String
  package let database: Database
  private let temporaryPath: String
  private var isOpen = true
  /// The bytes that the open batch has appended. Nil between batches.
  @exclusivity(unchecked) fileprivate private(set) var batchedBytes: Int?

  /// Creates the trees in the given order, so that they keep their numbers. Throws `io` with EEXIST if `path` exists.
  package init(_ path: String, pageSize: Int, trees names: [String]) throws(DatabaseError) {
    self.path = path
    guard access(path, F_OK) != 0 else { throw .io(operation: "create \(path)", errno: EEXIST, offset: 0) }
    temporaryPath = "\(path).restoring-\(getpid())"
    unlink(temporaryPath)
    var options = DatabaseOptions()
    options.pageSize = pageSize
    options.readersMax = 1
    // `finish` syncs explicitly, and an abandoned file is removed.
    options.savesAtClose = false
    // A child of a fork must not inherit a type that is half instantiated.
    Forks.delay()
    defer { Forks.allow() }
    do throws(DatabaseError) {
      database = try Database.open(temporaryPath, options)
    } catch {
      // `deinit` does not run for a partly initialized object, and a full disk may have left a file.
      unlink(temporaryPath)
      throw error
    }
    _ = try openBatch().makeTrees(names)
    try commit()
  }

  deinit {
    guard isOpen else { return }
    if batchedBytes != nil { database.abortBatch() }
    database.close()
    unlink(temporaryPath)
  }

  /// Records must arrive tree by tree, in ascending key order. Otherwise this throws `unsorted`.
  package func add(tree: Int, _ key: UnsafeRawBufferPointer, _ value: UnsafeRawBufferPointer) throws(DatabaseError) {
    try openBatch().append(TreeID(UInt8(tree)), key, value)
    let bytes = (batchedBytes ?? 0) + key.count + value.count
    batchedBytes = bytes
    if bytes >= Self.batchBytes { try commit() }
  }

  /// Stores the user words, makes the file durable, and gives it its final name.
  package func finish(words: [UInt64]) throws(DatabaseError) {
    for (i, word) in words.enumerated() { try openBatch().setWord(i, word) }
    try commit()
    try database.checkpoint()
    database.close()
    isOpen = false
    defer { unlink(temporaryPath) }
    try File<DatabaseError>.publish(temporaryPath, as: path)
  }

  @inline(__always) private func openBatch() throws(DatabaseError) -> WriteBatch {
    if batchedBytes == nil {
      try database.beginBatch()
      batchedBytes = 0
    }
    return database.batch
  }

  private func commit() throws(DatabaseError) {
    if batchedBytes.take() != nil { try database.commitBatch(nil) }
  }
}

extension Database {
  /// Copies one of its snapshots to a new file without free space. `goesOn` is called every few MiB. If it returns false,
  /// so does the copy, and leaves no file.
  package func copy(_ snapshot: SnapshotView, to path: String, while goesOn: () -> Bool) throws(DatabaseError) -> Bool {
    // The copy has new checksums, so it would hide an invalid leaf for good.
    var snapshot = snapshot
    snapshot.checkEntries()
    return try copy(snapshot.treeNames, words: snapshot.words, to: path, goesOn) { snapshot.tree($0) }
  }

  /// The same for the state of the open write transaction, with its uncommitted changes.
  package func copy(_: OpenWrite, to path: String, while goesOn: () -> Bool) throws(DatabaseError) -> Bool {
    try copy(batch.catalog.names, words: batch.words.indices.map(batch.word), to: path, goesOn) {
      (tree) throws(DatabaseError) in try batch.view(tree)
    }
  }

  private func copy(
    _ names: [String], words: [UInt64], to path: String, _ goesOn: () -> Bool,
    view: (TreeID) throws(DatabaseError) -> TreeView
  ) throws(DatabaseError) -> Bool {
    let new = try NewDatabase(path, pageSize: pageSize, trees: names)
    for number in names.indices {
      let tree = try view(TreeID(UInt8(number)))
      var cursor = tree.cursor()
      var isOnEntry = try cursor.first()
      while isOnEntry {
        if new.batchedBytes == nil, !goesOn() { return false }
        let (key, value) = try cursor.entry
        do { try new.add(tree: number, key, value) } catch .unsorted {
          throw .corrupt(page: tree.root.page, reason: .order)
        }
        isOnEntry = try cursor.next()
      }
    }
    try new.finish(words: words)
    return true
  }
}
