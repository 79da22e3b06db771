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
    var entries = try Self.open(copy)
    defer { entries.close() }
    // A lost page may have held a dictionary.
    if entries.header.hasCompressedTrees, (try? entries.checkValues()) == nil {
      defer { unlink(copy + "-decoded") }
      try entries.recode(
        to: copy + "-decoded", pageSize: nil, compresses: { _ in nil }, skip: noteUndecodable, progress: nil)
      entries.close()
      entries = try Self.open(copy + "-decoded")
    }
    return try entries.backup(to: path, prepare: prepare, progress: progress)
  }

  private static func open(_ path: String) throws(SnapshotError) -> PinnedEntries {
    var options = DatabaseOptions()
    options.readOnly = true
    return try converting { try PinnedEntries(Database.open(path, options), closesDatabase: true) }
  }
}
