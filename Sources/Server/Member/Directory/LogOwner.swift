// The file `owner` in a separate WAL directory, which holds the resolved path of the WAL's data directory.
//
// A copy of that directory has the same link to the WAL and the same IDs, so nothing else distinguishes the two.
import Glibc
import NeedletailSnapshot

struct LogOwner {
  /// Both paths are resolved.
  private let directory: String
  private let log: String
  /// Nil until a server has started on the WAL.
  private let recorded: String?

  /// Nil if the WAL is missing, or is the directory's own member/wal. Throws if it belongs to another data directory.
  /// If the operator `hasNamed` the WAL, a directory may take it over from one that no longer links to it.
  init?(of log: String, for path: String, hasNamed: Bool) throws(RecoveryError) {
    guard let directory = resolvedPath(path), let log = resolvedPath(log),
      log != resolvedPath(path + "/member").map({ $0 + "/wal" })
    else { return nil }
    (self.directory, self.log, recorded) = (directory, log, try Self.read(log + "/owner"))
    guard let recorded, resolvedPath(recorded) != directory else { return }
    let link = resolvedPath(recorded + "/member/wal")
    let exists = link.map { $0 == log } ?? (errno != ENOENT && errno != ENOTDIR)
    guard hasNamed, !exists else { throw .logOfAnother(log: log, owner: recorded, exists: exists) }
  }

  /// Call under the WAL's lock. A full disk leaves the record to a later start, so that the data stays readable.
  func record() throws(RecoveryError) {
    guard recorded != directory else { return }
    do { try DataDirectory.replace("owner", in: log, with: Array(directory.utf8)) } catch .system(_, _, ENOSPC) {}
  }

  private static func read(_ file: String) throws(RecoveryError) -> String? {
    let descriptor = open(file, O_RDONLY | O_CLOEXEC)
    if descriptor < 0, errno == ENOENT { return nil }
    defer { if descriptor >= 0 { close(descriptor) } }
    var bytes = [UInt8](repeating: 0, count: Int(PATH_MAX))
    let count = descriptor < 0 ? -1 : Glibc.read(descriptor, &bytes, bytes.count)
    guard count >= 0 else { throw .system(operation: "read", path: file, code: errno) }
    return String(decoding: bytes[..<count], as: UTF8.self)
  }
}
