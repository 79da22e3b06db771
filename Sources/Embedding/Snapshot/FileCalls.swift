// The system calls that create files durably.

import Glibc

/// The system calls that can fail, replaceable so that tests can inject failures.
package struct FileCalls {
  package var open: (_ path: String, _ flags: Int32) -> Int32 = { Glibc.open($0, $1, 0o600) }
  package var write: (_ descriptor: Int32, _ bytes: UnsafeRawBufferPointer) -> Int = {
    Glibc.write($0, $1.baseAddress, $1.count)
  }
  package var sync: (_ descriptor: Int32) -> Int32 = { fsync($0) }
  package var rename: (_ from: String, _ to: String) -> Int32 = { Glibc.rename($0, $1) }
  package var unlink: (_ path: String) -> Int32 = { Glibc.unlink($0) }

  package init() {}

  /// Syncs a directory, so that changes to its entries survive a power loss. Returns the call that failed, if any.
  package func syncDirectory(_ path: String) -> (operation: String, code: Int32)? {
    let descriptor = open(path, O_RDONLY | O_DIRECTORY | O_CLOEXEC)
    guard descriptor >= 0 else { return ("open", errno) }
    defer { Glibc.close(descriptor) }
    return sync(descriptor) == 0 ? nil : ("sync", errno)
  }
}

package func parentDirectory(of path: String) -> String {
  path.lastIndex(of: "/").map { $0 == path.startIndex ? "/" : String(path[..<$0]) } ?? "."
}

/// The absolute path without symbolic links. Nil if it does not exist, with `errno` set.
package func resolvedPath(_ path: String) -> String? {
  var bytes = [CChar](repeating: 0, count: Int(PATH_MAX))
  return bytes.withUnsafeMutableBufferPointer { realpath(path, $0.baseAddress).map { String(cString: $0) } }
}
