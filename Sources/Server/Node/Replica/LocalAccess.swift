// Which operating system users may read a replica's store: the group and the modes of its files.
import Glibc
import NeedletailMember

package struct LocalAccess: Sendable {
  /// Nil if only the replica's user has access.
  private let group: gid_t?

  package init(group: gid_t?) { self.group = group }

  /// Call once the database is open, because opening creates both files.
  func apply(to directory: DataDirectory) throws(RecoveryError) {
    // Readers write their pins to db-shm. They may pass through the directories, but not list them.
    try set(0o640, of: directory.databasePath)
    try set(0o660, of: directory.databasePath + "-shm")
    try set(0o710, of: directory.path + "/member")
    do { try set(0o710, of: directory.path) } catch {
      // A mounted volume often belongs to root. The mode of `member` then restricts the access by itself.
      guard case .system(_, _, EPERM) = error else { throw error }
    }
  }

  private func set(_ modeWithGroup: mode_t, of path: String) throws(RecoveryError) {
    if let group, chown(path, .max, group) != 0 {
      throw .system(operation: "set the group of", path: path, code: errno)
    }
    guard chmod(path, group == nil ? modeWithGroup & 0o700 : modeWithGroup) == 0 else {
      throw .system(operation: "set the mode of", path: path, code: errno)
    }
  }

  /// For a start without local reads: revokes the access that an earlier start has given to a group.
  static func revoke(from directory: DataDirectory) throws(RecoveryError) {
    guard access(directory.databasePath + "-shm", F_OK) == 0 else { return }
    try LocalAccess(group: nil).apply(to: directory)
  }
}
