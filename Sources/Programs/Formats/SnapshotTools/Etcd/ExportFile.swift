// A temporary file in the directory of an export's destination.
//
// The file has no name until it is published, so not even SIGKILL leaves it behind. On a file system without O_TMPFILE,
// it is named DESTINATION.exporting-XXXXXX and removed when it is released.
import Glibc
import NeedletailMember
import NeedletailSnapshot

/// Used by one thread. The mode is 0600.
final class ExportFile {
  /// O_TMPFILE, which Swift does not import.
  private static let unnamed: Int32 = 0o20_000_000 | O_DIRECTORY

  let destination: String
  let descriptor: Int32
  private var name: String?

  init(for destination: String) throws(SnapshotError) {
    self.destination = destination
    // Only /proc lets an unprivileged process give the file a name later.
    if access("/proc/self/fd", X_OK) == 0 {
      let file = open(DataDirectory.parent(of: destination), ExportFile.unnamed | O_RDWR | O_CLOEXEC, 0o600)
      if file >= 0 {
        descriptor = file
        return
      }
    }
    var template = Array((destination + ".exporting-XXXXXX").utf8CString)
    let file = mkstemp(&template)
    guard file >= 0 else { throw AtomicFile.error("create", destination, errno) }
    descriptor = file
    name = String(decoding: template.dropLast().map { UInt8(truncatingIfNeeded: $0) }, as: UTF8.self)
  }

  deinit {
    close(descriptor)
    if let name { unlink(name) }
  }

  func write(_ bytes: [UInt8], at offset: Int) throws(SnapshotError) {
    var done = 0
    while done < bytes.count {
      let count = bytes[done...].withUnsafeBytes { pwrite(descriptor, $0.baseAddress, $0.count, off_t(offset + done)) }
      if count < 0, errno == EINTR { continue }
      guard count > 0 else { throw AtomicFile.error("write", destination, count < 0 ? errno : ENOSPC) }
      done += count
    }
  }

  /// Fills all of `bytes`.
  func read(into bytes: inout [UInt8], at offset: Int) throws(SnapshotError) {
    var done = 0
    while done < bytes.count {
      let count = bytes.withUnsafeMutableBytes {
        pread(descriptor, $0.baseAddress?.advanced(by: done), $0.count - done, off_t(offset + done))
      }
      if count < 0, errno == EINTR { continue }
      guard count > 0 else { throw AtomicFile.error("read", destination, count < 0 ? errno : EIO) }
      done += count
    }
  }

  func sync() throws(SnapshotError) {
    guard fsync(descriptor) == 0 else { throw AtomicFile.error("sync", destination, errno) }
  }

  /// Gives the synced file the destination's name. Unlike a rename, a link never replaces a file.
  func publish() throws(SnapshotError) {
    if linkat(AT_FDCWD, name ?? "/proc/self/fd/\(descriptor)", AT_FDCWD, destination, AT_SYMLINK_FOLLOW) != 0 {
      let code = errno
      guard code != EEXIST, access(destination, F_OK) != 0 else { throw .exists(path: destination) }
      // Some file systems have no hard links.
      guard let name, rename(name, destination) == 0 else { throw AtomicFile.error("create", destination, code) }
      self.name = nil
    }
    try AtomicFile.syncDirectory(of: destination)
  }
}
