// Paths, also those that are not UTF-8. Linux allows any bytes in a path, but a `String` holds only Unicode.
//
// In such a path, every byte above 0x7F is stored as U+FDD0 and two hexadecimal digits. Unicode reserves that code point
// for a program's internal use.

import Glibc

// A literal cannot hold a noncharacter.
private var escape: Unicode.Scalar { Unicode.Scalar(0xFDD0 as UInt16).unsafelyUnwrapped }

extension String {
  /// Accepts any bytes. `systemBytes` returns them unchanged.
  package init(systemPath path: UnsafePointer<CChar>) {
    if let text = String(validatingCString: path), !text.unicodeScalars.contains(escape) {
      self = text
      return
    }
    self = ""
    for byte in UnsafeRawBufferPointer(start: path, count: strlen(path)) {
      unicodeScalars.append(byte < 0x80 ? Unicode.Scalar(byte) : escape)
      if byte >= 0x80 { self += String(byte, radix: 16) }
    }
  }

  /// The C string for a path, or for a message that contains paths.
  package var systemBytes: [CChar] {
    // 0xef begins the escape.
    guard utf8.contains(0xef) else { return Array(utf8CString) }
    var bytes: [UInt8] = []
    var rest = unicodeScalars[...]
    while let scalar = rest.popFirst() {
      if scalar == escape, let byte = UInt8(String(rest.prefix(2)), radix: 16), byte >= 0x80 {
        bytes.append(byte)
        rest = rest.dropFirst(2)
      } else {
        UTF8.encode(scalar) { bytes.append($0) }
      }
    }
    return bytes.map { CChar(truncatingIfNeeded: $0) } + [0]
  }
}

package func parentDirectory(of path: String) -> String {
  path.lastIndex(of: "/").map { $0 == path.startIndex ? "/" : String(path[..<$0]) } ?? "."
}

/// The absolute path without symbolic links. Nil if it does not exist, with `errno` set.
package func resolvedPath(_ path: String) -> String? {
  guard let resolved = realpath(path.systemBytes, nil) else { return nil }
  defer { free(resolved) }
  return String(systemPath: resolved)
}

/// Follows symbolic links. Nil if the file does not exist.
package func fileStatus(_ path: String) -> stat? {
  var status = stat()
  return stat(path.systemBytes, &status) == 0 ? status : nil
}

package func isDirectory(_ path: String) -> Bool { fileStatus(path).map { $0.st_mode & S_IFMT } == S_IFDIR }

/// Compares device and inode, so it also detects links.
package func isSameFile(_ a: String, _ b: String) -> Bool {
  guard let first = fileStatus(a), let second = fileStatus(b) else { return false }
  return first.st_dev == second.st_dev && first.st_ino == second.st_ino
}

/// For large temporary files. The default is not /tmp, which is often in memory.
package func temporaryDirectory() -> String {
  getenv("TMPDIR").flatMap { $0.pointee == 0 ? nil : String(systemPath: $0) } ?? "/var/tmp"
}
