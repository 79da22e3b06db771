// Recognizes Needletail's and LMDB's database files, and a server's log, by their magic numbers. No snapshot
// replaces them.

import Glibc

enum DatabaseSignature {
  /// Where a meta page can begin, at any page size. The engine opens a file whose first meta page is destroyed.
  private static let metaOffsets = [0, 4096, 8192, 16384, 32768, 65536]

  /// Follows symbolic links. Throws for a file that cannot be read: it may be another user's database.
  static func isDatabase(_ path: String) throws(SnapshotError) -> Bool {
    var status = stat()
    // Opening a device or a pipe can have side effects.
    guard stat(path, &status) == 0, status.st_mode & S_IFMT == S_IFREG, status.st_size > 0 else { return false }
    let descriptor = open(path, O_RDONLY | O_CLOEXEC | O_NONBLOCK)
    guard descriptor >= 0 else {
      guard errno == ENOENT else { throw .io(operation: "read", path: path, errno: errno) }
      return false
    }
    defer { close(descriptor) }
    for offset in metaOffsets {
      var start = [UInt8](repeating: 0, count: 32)
      while pread(descriptor, &start, start.count, off_t(offset)) < 0 {
        guard errno == EINTR else { throw .io(operation: "read", path: path, errno: errno) }
      }
      // A snapshot's values can look like a meta page.
      if offset == 0, isSnapshot(start) { return false }
      if isMetaPage(start) || offset == 0 && start.dropFirst(4).starts(with: "NTLG".utf8) { return true }
    }
    return false
  }

  /// Needletail's format, or etcd's, which is a bbolt file.
  private static func isSnapshot(_ start: [UInt8]) -> Bool {
    start.starts(with: "NTSNAPSH".utf8) || start.dropFirst(16).starts(with: [0xED, 0xDA, 0x0C, 0xED])
  }

  /// LMDB's magic number follows a page header, whose size depends on the version and the word size. `ForeignFormat`
  /// has the same test, but its module would be one more for every program that makes backups.
  private static func isMetaPage(_ start: [UInt8]) -> Bool {
    start.starts(with: "NEEDLETL".utf8)
      || [12, 16, 24].contains { start.dropFirst($0).starts(with: [0xDE, 0xC0, 0xEF, 0xBE]) }
  }
}
