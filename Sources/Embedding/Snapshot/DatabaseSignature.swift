// Recognizes Needletail's and LMDB's database files, and a server's log, by their magic numbers. No snapshot
// replaces them.

import Glibc
import NeedletailSystem

package enum DatabaseSignature {
  package static let startBytes = 32
  /// Where a meta page can begin, at any page size. The engine opens a file whose first meta page is destroyed.
  private static let metaOffsets = [0, 4096, 8192, 16384, 32768, 65536]

  /// Follows symbolic links. Throws for a file that cannot be read: it may be another user's database.
  static func isDatabase(_ path: String) throws(SnapshotError) -> Bool {
    // Opening a device or a pipe can have side effects.
    guard let status = fileStatus(path), status.st_mode & S_IFMT == S_IFREG, status.st_size > 0 else { return false }
    let file: File<SnapshotError>
    do { file = try File(path, O_RDONLY | O_NONBLOCK) } catch .io(_, _, ENOENT) { return false }
    for offset in metaOffsets {
      let start = try file.read(startBytes, at: offset)
      // A snapshot's values can look like a meta page.
      if offset == 0, isSnapshot(start) { return false }
      if start.starts(with: "NEEDLETL".utf8) || isLMDB(start) { return true }
      if offset == 0, start.dropFirst(4).starts(with: "NTLG".utf8) { return true }
    }
    return false
  }

  /// Needletail's format, or etcd's, which is a bbolt file.
  private static func isSnapshot(_ start: [UInt8]) -> Bool {
    start.starts(with: "NTSNAPSH".utf8) || start.dropFirst(16).starts(with: [0xED, 0xDA, 0x0C, 0xED])
  }

  /// The magic number follows a page header, whose size depends on LMDB's version and the word size.
  package static func isLMDB(_ start: [UInt8]) -> Bool {
    [12, 16, 24].contains { start.dropFirst($0).starts(with: [0xDE, 0xC0, 0xEF, 0xBE]) }
  }
}
