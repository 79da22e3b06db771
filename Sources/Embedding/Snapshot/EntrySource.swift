// The sorted entries of one state of a database, whatever the version of its file. Backups, compacted copies and checks
// need no lookups, so they read an old file as it is, without converting it.

import NeedletailBackend

/// Used by one thread. Every pass yields the same entries.
package protocol EntrySource: AnyObject {
  typealias Visit = (_ key: UnsafeRawBufferPointer, _ value: UnsafeRawBufferPointer) throws(SnapshotError) -> Void

  var path: String { get }
  /// The page size, the user words and the trees, as a snapshot records them.
  var header: SnapshotHeader { get }
  /// Visits the entries of a tree in key order. The bytes are valid during the call.
  func forEach(inTree tree: Int, _ visit: Visit) throws(SnapshotError)
  /// Verifies every page of the file.
  func check() throws(DatabaseError) -> CheckReport
  /// Idempotent.
  func close()
}

/// Opens the last state of the file at `path`, and never changes the file. `options` must be read-only.
package func openEntries(_ path: String, _ options: DatabaseOptions) throws(DatabaseError) -> any EntrySource {
  if let old = try OldEntries(path) { return old }
  let database = try Database.open(path, options)
  do { return try PinnedEntries(database, closesDatabase: true) } catch {
    database.close()
    throw error
  }
}

/// The published state of an open database, which stays pinned until `close`.
package final class PinnedEntries: EntrySource {
  package let header: SnapshotHeader
  let view: SnapshotView
  private let database: Database
  private let closesDatabase: Bool
  private var reader: ReaderHandle?

  /// With `checksPath`, it throws `replaced` if the path now names another file.
  package init(_ database: Database, checksPath: Bool = true, closesDatabase: Bool = false) throws(DatabaseError) {
    let reader = try database.makeReader()
    let view = checksPath ? reader.pinAtPath() : reader.pin()
    var header = SnapshotHeader(
      storeID: database.identifier, transaction: view.transaction, pageSize: database.pageSize, words: view.words,
      trees: view.treeNames.enumerated().map { .init(name: $1, entries: view.tree(TreeID(UInt8($0))).count) })
    do { try view.checkOpen() } catch {
      reader.free()
      throw error
    }
    (self.database, self.closesDatabase, self.reader, self.view) = (database, closesDatabase, reader, view)
    // A corrupt page of names must not stop a check. It stops a copy when that reaches it.
    if (try? view.hasCompressedTrees()) != false { header.format = SnapshotHeader.newestFormat }
    self.header = header
  }

  deinit { close() }

  package var path: String { database.filePath }

  package func forEach(inTree tree: Int, _ visit: Visit) throws(SnapshotError) {
    var cursor = view.tree(TreeID(UInt8(tree))).cursor()
    var found: Bool
    do { found = try cursor.first() } catch { throw .database(error) }
    while found {
      let entry: (key: UnsafeRawBufferPointer, value: UnsafeRawBufferPointer)
      do { entry = try cursor.entry } catch { throw .database(error) }
      try visit(entry.key, entry.value)
      do { found = try cursor.next() } catch { throw .database(error) }
    }
  }

  package func check() throws(DatabaseError) -> CheckReport { try database.check() }

  /// Decodes the dictionaries and the values of all compressed trees.
  package func checkValues() throws { try view.checkCompressedTrees() }

  package func close() {
    guard let reader = reader.take() else { return }
    reader.free()
    if closesDatabase { database.close() }
  }
}

/// The last checkpoint of a file of an old version.
package final class OldEntries: EntrySource {
  package let path: String
  package let header: SnapshotHeader
  /// What every pass skips.
  package private(set) var losses: [Salvage.Loss] = []
  private let file: OldDatabase

  /// Nil unless the file is old. `skipsDamage` costs a pass, because the header must count the entries that are left.
  package init?(_ path: String, skipsDamage: Bool = false) throws(DatabaseError) {
    guard let file = try OldDatabase(path: path, skipsDamage: skipsDamage) else { return nil }
    (self.path, self.file) = (path, file)
    var trees = file.trees.map { SnapshotHeader.Tree(name: $0.name, entries: skipsDamage ? 0 : $0.entries) }
    if skipsDamage {
      // Neither this closure nor a walk that skips damage throws.
      try? file.forEach { tree, _, _ in trees[tree].entries += 1 }
      losses = file.losses
    }
    header = SnapshotHeader(
      storeID: file.storeID, transaction: file.transaction, pageSize: file.pageSize, words: file.words, trees: trees)
  }

  package func forEach(inTree tree: Int, _ visit: Visit) throws(SnapshotError) {
    var entries: UInt64 = 0
    try converting {
      try file.forEach(inTree: tree) { _, key, value in
        entries += 1
        try visit(key, value)
      }
    }
    guard entries == header.trees[tree].entries else {
      throw .library("\(path) has pages that the disk reads only sometimes: repeat the command on a copy of the file")
    }
  }

  package func check() -> CheckReport { file.check() }

  package func close() { file.close() }
}

extension SnapshotHeader {
  fileprivate init(storeID: UInt64, transaction: UInt64, pageSize: Int, words: [UInt64], trees: [Tree]) {
    self.init()
    (self.storeID, self.transaction, self.pageSize) = (storeID, transaction, pageSize)
    (self.words, self.trees) = (words, trees)
  }
}
