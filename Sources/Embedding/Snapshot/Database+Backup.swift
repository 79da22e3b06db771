// Hot backup: writes a point-in-time snapshot file while reads and writes continue.

import Glibc
import NeedletailBackend
import NeedletailSystem

extension Database {
  /// Writes the newest published state to a snapshot file at `path` and returns the file's header.
  ///
  /// Reads and writes continue meanwhile. Replaced pages are retained until the backup finishes, so the database grows
  /// by the amount rewritten in that time. The backup buffers two 1 MiB frames. The file is synced and appears
  /// atomically, replacing any existing file but a database. docs/internals/format-snapshot.md describes its
  /// format.
  ///
  /// `progress` is called about once per MiB of data and returns false to cancel.
  ///
  /// Throws `exists` if `path`, or `path` with the suffix `.part`, is a Needletail or LMDB database, a directory, a
  /// pipe, a device, a descriptor, or a link to one of these. Also throws `io`, `noSpace`, `cancelled` or `database`. The last wraps `corrupt`, `readersFull`,
  /// or `inUse` if `path` is the file of an open database.
  @discardableResult
  public func backup(
    to path: String, progress: ((SnapshotProgress) -> Bool)? = nil
  ) throws(SnapshotError) -> SnapshotHeader {
    try entries().backup(to: path, progress: progress)
  }

  /// Pins the newest published state. See `PinnedEntries`.
  package func entries(checksPath: Bool = true) throws(SnapshotError) -> PinnedEntries {
    do { return try PinnedEntries(self, checksPath: checksPath) } catch { throw .database(error) }
  }
}

extension EntrySource {
  /// Writes a snapshot file, which must not be the database itself. A nil `path` is standard output.
  package func backup(
    to path: String?, prepare: SnapshotPreparation = { _ in nil }, calls: FileCalls = FileCalls(),
    progress: ((SnapshotProgress) -> Bool)? = nil
  ) throws(SnapshotError) -> SnapshotHeader {
    let encoder = try SnapshotEncoder(header, level: .standard, prepare: prepare)
    var file: AtomicFile?
    if let path {
      guard !isSameFile(path, self.path) else { throw .database(.inUse(path: path)) }
      file = try AtomicFile(path, calls: calls)
    }
    func write(_ piece: UnsafeRawBufferPointer?) throws(SnapshotError) {
      guard let piece else { return }
      if let file { try file.write(piece) } else { try File<SnapshotError>.standardOutput.write(piece) }
      if let progress, !progress(encoder.progress) { throw .cancelled }
    }
    try write(try encoder.headerPiece())
    for tree in header.trees.indices {
      try forEach(inTree: tree) { (key, value) throws(SnapshotError) in
        encoder.beginRecord(tree: tree, key, value)
        repeat {
          if encoder.isFrameFull { try write(try encoder.framePiece()) }
        } while !encoder.copyRecord()
      }
    }
    try write(try encoder.framePiece())
    try write(try encoder.trailerPiece())
    try file?.commit()
    return encoder.header
  }
}
