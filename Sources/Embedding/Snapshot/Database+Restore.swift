// Restores a database from a snapshot file, and makes compacted copies of a database.

import NeedletailBackend

/// Validates a snapshot entry before it is loaded. The arguments are the tree number, the key and the value.
package typealias SnapshotEntryCheck =
  (Int, UnsafeRawBufferPointer, UnsafeRawBufferPointer) throws(SnapshotError) -> Void

/// Receives an entry, and passes it on in another form.
package typealias SnapshotEntryFilter =
  (Int, UnsafeRawBufferPointer, UnsafeRawBufferPointer, DatabaseLoader) throws(SnapshotError) -> Void

extension Database {
  /// Creates a database file at `path` from a snapshot file and returns the snapshot's header.
  ///
  /// The file appears only after the whole snapshot has been verified and the data synced. An existing file is never
  /// replaced. If `pageSize` is nil, the original page size is used.
  ///
  /// Throws `exists`, `damaged`, `notASnapshot`, `io`, `noSpace`, `cancelled` or `database`.
  @discardableResult
  public static func restore(
    _ snapshot: String, to path: String, pageSize: Int? = nil, progress: ((SnapshotProgress) -> Bool)? = nil
  ) throws(SnapshotError) -> SnapshotHeader {
    try restore(snapshot, to: path, pageSize: pageSize, progress: progress, check: nil) { $0.words }
  }

  /// `words` returns the user words of the new database. `check` returns the validator for the entries.
  package static func restore(
    _ snapshot: String, to path: String, pageSize: Int?, checksDigest: Bool = true,
    progress: ((SnapshotProgress) -> Bool)?,
    check: ((SnapshotHeader) throws(SnapshotError) -> SnapshotEntryCheck)?, filter: SnapshotEntryFilter? = nil,
    words: (SnapshotHeader) -> [UInt64]
  ) throws(SnapshotError) -> SnapshotHeader {
    let reader = try SnapshotReader(snapshot, checksDigest: checksDigest)
    let validate = try check?(reader.header)
    let loader = try DatabaseLoader(
      path, pageSize: pageSize ?? reader.header.pageSize, trees: reader.header.trees.map(\.name))
    while try reader.next({ (tree, key, value) throws(SnapshotError) in
      try validate?(tree, key, value)
      if let filter { try filter(tree, key, value, loader) } else { try loader.add(tree: tree, key, value) }
    }) {
      if let progress, reader.entries % 4096 == 0, !progress(reader.progress) { throw .cancelled }
    }
    try loader.finish(words: words(reader.header))
    return reader.header
  }

  /// Copies the newest published state to a new database file with full, ordered pages and no free space.
  ///
  /// Reads and writes continue meanwhile. The file appears atomically. Throws `exists`, `database`, `io`, `noSpace` or
  /// `cancelled`.
  public func compact(
    to path: String, pageSize: Int? = nil, progress: ((SnapshotProgress) -> Bool)? = nil
  ) throws(SnapshotError) {
    try entries(checksPath: false).compact(to: path, pageSize: pageSize, progress: progress)
  }
}

extension EntrySource {
  /// Copies the entries to a new database file.
  package func compact(to path: String, pageSize: Int?, progress: ((SnapshotProgress) -> Bool)?) throws(SnapshotError) {
    let loader = try DatabaseLoader(path, pageSize: pageSize ?? header.pageSize, trees: header.trees.map(\.name))
    var done = SnapshotProgress(entriesInAll: header.entries)
    for tree in header.trees.indices {
      try forEach(inTree: tree) { (key, value) throws(SnapshotError) in
        try loader.add(tree: tree, key, value)
        done.entries += 1
        done.bytes += UInt64(key.count + value.count)
        if let progress, done.entries % 4096 == 0, !progress(done) { throw .cancelled }
      }
    }
    try loader.finish(words: header.words)
  }
}
