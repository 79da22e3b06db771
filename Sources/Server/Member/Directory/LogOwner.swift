// The file `owner` in a separate WAL directory, which holds the resolved path of the WAL's data directory.
//
// A copy of that directory has the same link to the WAL and the same IDs, so nothing else distinguishes the two.
import Glibc
import NeedletailSystem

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
    (self.directory, self.log) = (directory, log)
    recorded = try MemberFile.start(of: log + "/owner", Int(PATH_MAX)).map { String(decoding: $0, as: UTF8.self) }
    guard let recorded, resolvedPath(recorded) != directory else { return }
    let link = resolvedPath(recorded + "/member/wal")
    let exists = link.map { $0 == log } ?? (errno != ENOENT && errno != ENOTDIR)
    guard hasNamed, !exists else { throw .logOfAnother(log: log, owner: recorded, exists: exists) }
  }

  /// Call under the WAL's lock. A full disk leaves the record to a later start, so that the data stays readable.
  func record() throws(RecoveryError) {
    guard recorded != directory else { return }
    do { try MemberFile.replace(log + "/owner", with: Array(directory.utf8)) } catch .system(_, _, ENOSPC) {}
  }
}
