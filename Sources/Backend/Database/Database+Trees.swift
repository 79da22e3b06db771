// The identity of a database and the trees of a snapshot, for code that copies a whole database.

extension Database {
  /// The path that was passed to `open`.
  package var filePath: String { path }
  /// Nil unless the database is in a file.
  package var hugePages: HugePages? { (store as? FilePageStore)?.hugePages }

  /// A random number, chosen when the file was created.
  package var identifier: UInt64 { storeID }
}

extension SnapshotView {
  /// The number of trees. Their IDs are below it.
  package var treeCount: Int { snapshot.pointee.treeCount }

  /// The user words, which are committed atomically with the data.
  package var words: [UInt64] { snapshot.pointee.wordList }
}
