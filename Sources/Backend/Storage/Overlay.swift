// Read-only descriptors on overlayfs.
//
// The first open for writing copies a file from the lower layer to the upper one. Locks and `fstat` follow that copy,
// but a descriptor that was opened earlier still maps the lower file, which never changes.

import CNeedletail
import Glibc

enum Overlay {
  /// Makes `descriptor` refer to the layer that has the file now. `lock` has the same file open.
  static func reopen(_ descriptor: Int32, path: String, lock: FileLock) throws(DatabaseError) {
    let flags = O_RDONLY | O_NONBLOCK | O_CLOEXEC
    // The name in /proc still leads to the file after a rename or a change of the working directory.
    var current = open("/proc/self/fd/\(descriptor)", flags)
    if current < 0 { current = open(path, flags) }
    guard current >= 0 else { throw .io(operation: "open \(path)", errno: errno, offset: 0) }
    defer { close(current) }
    guard lock.covers(current) else { throw .replaced }
    let result = nt_replace_descriptor(descriptor, current)
    guard result == 0 else { throw .io(operation: "dup3", errno: -result, offset: 0) }
  }
}
