// A temporary file in the directory of an export's destination.
//
// The file has no name until it is published, so not even SIGKILL leaves it behind. On a file system without O_TMPFILE,
// it is named DESTINATION.exporting-XXXXXX and removed when it is released.
import Glibc
import NeedletailSnapshot
import NeedletailSystem

/// Used by one thread. The mode is 0600.
final class ExportFile {
  /// O_TMPFILE, which Swift does not import.
  private static let unnamed: Int32 = 0o20_000_000 | O_DIRECTORY

  /// Its errors name the destination.
  let file: File<SnapshotError>
  private let name: String?

  init(for destination: String) throws(SnapshotError) {
    // Only /proc lets an unprivileged process give the file a name later.
    let hasProc = access("/proc/self/fd", X_OK) == 0
    let unnamed = hasProc ? open(parentDirectory(of: destination), Self.unnamed | O_RDWR | O_CLOEXEC, 0o600) : -1
    var template = Array((destination + ".exporting-XXXXXX").utf8CString)
    let descriptor = unnamed >= 0 ? unnamed : mkstemp(&template)
    guard descriptor >= 0 else { throw SnapshotError(SystemError("create", destination)) }
    file = File(descriptor, named: destination, closes: true)
    name = unnamed >= 0 ? nil : String(systemPath: template)
  }

  deinit { if let name { unlink(name.systemBytes) } }

  func read(into bytes: inout [UInt8], at offset: Int) throws(SnapshotError) {
    try bytes.withMutableBytes { (room) throws(SnapshotError) in try file.fill(room, at: offset) }
  }

  /// Gives the file the destination's name, unless another file has that.
  func publish() throws(SnapshotError) {
    try File<SnapshotError>.publish(name ?? "/proc/self/fd/\(file.descriptor)", as: file.path)
  }
}
