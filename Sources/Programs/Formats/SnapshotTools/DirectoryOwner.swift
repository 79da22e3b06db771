// The user to whom root hands a restored directory, so that a server that runs as that user can open it.
import Glibc
import NeedletailMember
import NeedletailSystem

struct DirectoryOwner {
  private let user: uid_t
  private let group: gid_t

  /// The owner of `path` or, if it does not exist, of its nearest ancestor. Nil if the owner is root, or if this
  /// process does not run as root.
  init?(of path: String) {
    let existing = DataDirectory.missing(path).last.map(parentDirectory) ?? path
    guard geteuid() == 0, let status = fileStatus(existing), status.st_uid != 0 else { return nil }
    (user, group) = (status.st_uid, status.st_gid)
  }

  /// Creates the directory and its missing ancestors, and hands those to `owner`.
  static func makeDirectory(_ path: String, for owner: DirectoryOwner?) throws(RecoveryError) {
    let created = DataDirectory.missing(path)
    try MemberFile.makeDirectory(path)
    for directory in created { try owner?.take(directory, in: AT_FDCWD, path: directory, recursively: false) }
  }

  /// Durably hands over a directory that root has created, with its contents.
  func take(tree path: String) throws(RecoveryError) { try take(path, in: AT_FDCWD, path: path, recursively: true) }

  /// The user controls the parent, and could redirect a path to someone else's file. So this follows no symbolic link, enters only
  /// root's directories, and changes a directory after its contents.
  private func take(_ name: String, in parent: Int32, path: String, recursively: Bool) throws(RecoveryError) {
    let descriptor = openat(parent, name, O_RDONLY | O_NOFOLLOW | O_NONBLOCK | O_CLOEXEC)
    guard descriptor >= 0 else {
      guard errno == ELOOP else { throw .system(operation: "open", path: path, code: errno) }
      return try check(fchownat(parent, name, user, group, AT_SYMLINK_NOFOLLOW), path)
    }
    defer { close(descriptor) }
    var status = stat()
    guard fstat(descriptor, &status) == 0 else { throw .system(operation: "stat", path: path, code: errno) }
    guard status.st_uid == 0 else { return }
    if recursively, status.st_mode & S_IFMT == S_IFDIR {
      for entry in try MemberFile.names(in: path, openAs: descriptor) {
        try take(entry, in: descriptor, path: path + "/" + entry, recursively: true)
      }
    }
    try check(fchown(descriptor, user, group), path)
    guard fsync(descriptor) == 0 else { throw .system(operation: "sync", path: path, code: errno) }
  }

  /// Ignores EPERM and EINVAL, so that a restore works in a container that lacks CAP_CHOWN or does not map the user.
  /// Root then keeps the files.
  private func check(_ result: Int32, _ path: String) throws(RecoveryError) {
    guard result != 0, errno != EPERM, errno != EINVAL else { return }
    throw .system(operation: "change the owner of", path: path, code: errno)
  }
}
