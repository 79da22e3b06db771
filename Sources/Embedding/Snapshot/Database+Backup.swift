// Hot backup: writes a point-in-time snapshot file while reads and writes continue.

import Glibc
import NeedletailBackend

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
    try SnapshotStream(self).save(to: path, progress: progress)
  }
}

/// Compares device and inode, so it also detects links.
package func isSameFile(_ a: String, _ b: String) -> Bool {
  var first = stat()
  var second = stat()
  guard stat(a, &first) == 0, stat(b, &second) == 0 else { return false }
  return first.st_dev == second.st_dev && first.st_ino == second.st_ino
}

extension SnapshotStream {
  /// Writes the whole stream to a file, which must not be the database itself. Nil is standard output.
  package func save(
    to path: String?, calls: FileCalls = FileCalls(), progress: ((SnapshotProgress) -> Bool)? = nil
  ) throws(SnapshotError) -> SnapshotHeader {
    var file: AtomicFile?
    if let path {
      guard !isSameFile(path, database.filePath) else { throw .database(.inUse(path: path)) }
      file = try AtomicFile(path, calls: calls)
    }
    while let piece = try next() {
      if let file { try file.write(piece) } else { try AtomicFile.writeToStandardOutput(piece) }
      if let progress, !progress(self.progress) { throw .cancelled }
    }
    try file?.commit()
    return header
  }
}
