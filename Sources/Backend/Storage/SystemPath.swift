// Paths that are not UTF-8. Linux allows any bytes in a path, but a `String` holds only Unicode.
//
// In such a path, every byte above 0x7F is stored as U+FDD0 and two hexadecimal digits. Unicode reserves that code point
// for a program's internal use. The overloads below restore the bytes. Swift prefers them to Glibc's functions for a
// `String`, so code in this module must not qualify these calls with `Glibc`.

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

func open(_ path: String, _ flags: Int32, _ mode: mode_t = 0) -> Int32 { Glibc.open(path.systemBytes, flags, mode) }

func stat(_ path: String, _ status: UnsafeMutablePointer<stat>) -> Int32 { stat(path.systemBytes, status) }

func access(_ path: String, _ mode: Int32) -> Int32 { access(path.systemBytes, mode) }

func faccessat(_ directory: Int32, _ path: String, _ mode: Int32, _ flags: Int32) -> Int32 {
  faccessat(directory, path.systemBytes, mode, flags)
}

func realpath(_ path: String, _ resolved: UnsafeMutablePointer<CChar>?) -> UnsafeMutablePointer<CChar>? {
  realpath(path.systemBytes, resolved)
}

@discardableResult func rename(_ old: String, _ new: String) -> Int32 { rename(old.systemBytes, new.systemBytes) }

@discardableResult func unlink(_ path: String) -> Int32 { unlink(path.systemBytes) }

/// The absolute path without symbolic links.
func resolvedPath(_ path: String) throws(DatabaseError) -> String {
  guard let resolved = realpath(path, nil) else { throw .io(operation: "resolve \(path)", errno: errno, offset: 0) }
  defer { free(resolved) }
  return String(systemPath: resolved)
}

/// Resolves no links. Nil if the working directory has been deleted.
func absolutePath(_ path: String) -> String? {
  guard path.utf8.first != UInt8(ascii: "/") else { return path }
  guard let directory = getcwd(nil, 0) else { return nil }
  defer { free(directory) }
  return String(systemPath: directory) + "/" + path
}
