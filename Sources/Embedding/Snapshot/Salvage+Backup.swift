// Writes the readable entries of a corrupt database to a snapshot file.

import Glibc
import NeedletailBackend

extension Salvage {
  /// Writes all readable entries to the snapshot file `path`. `losses` reports what is missing. A snapshot's header
  /// holds its entry counts, so the entries first go to a temporary database next to `path`, which needs additional
  /// disk space until this returns. A nil `path` is standard output, and the database is then in the current directory.
  package func backup(
    to path: String?, prepare: SnapshotPreparation = { _ in nil },
    progress: ((SnapshotProgress) -> Bool)? = nil
  ) throws(SnapshotError) -> SnapshotHeader {
    if let path { try AtomicFile.checkDestination(path) }
    let copy = "\(path ?? "needletail").salvaged-\(getpid())"
    let loader = try DatabaseLoader(copy, pageSize: pageSize, trees: trees)
    try run { (tree, key, value) throws(SnapshotError) in try loader.add(tree: tree, key, value) }
    try loader.finish(words: words)
    defer { unlink(copy) }
    var options = DatabaseOptions()
    options.readOnly = true
    let database: Database
    do { database = try Database.open(copy, options) } catch { throw .database(error) }
    defer { database.close() }
    return try database.entries().backup(to: path, prepare: prepare, progress: progress)
  }
}
