// Overloads that pass `systemBytes` to the C library. Swift prefers them to Glibc's functions for a `String`, so code in
// this module must not qualify these calls with `Glibc`.

import Glibc
import NeedletailSystem

func open(_ path: String, _ flags: Int32, _ mode: mode_t = 0) -> Int32 { Glibc.open(path.systemBytes, flags, mode) }

func stat(_ path: String, _ status: UnsafeMutablePointer<stat>) -> Int32 { stat(path.systemBytes, status) }

func access(_ path: String, _ mode: Int32) -> Int32 { access(path.systemBytes, mode) }

func faccessat(_ directory: Int32, _ path: String, _ mode: Int32, _ flags: Int32) -> Int32 {
  faccessat(directory, path.systemBytes, mode, flags)
}

@discardableResult func rename(_ old: String, _ new: String) -> Int32 { rename(old.systemBytes, new.systemBytes) }

@discardableResult func unlink(_ path: String) -> Int32 { unlink(path.systemBytes) }

func requireResolved(_ path: String) throws(DatabaseError) -> String {
  guard let resolved = resolvedPath(path) else { throw DatabaseError(SystemError("resolve", path)) }
  return resolved
}

extension DatabaseError: SystemFailure {
  package init(_ error: SystemError) {
    self = .io(operation: "\(error.operation) \(error.path)", errno: error.code, offset: 0)
  }
}

/// Resolves no links. Nil if the working directory has been deleted.
func absolutePath(_ path: String) -> String? {
  guard path.utf8.first != UInt8(ascii: "/") else { return path }
  guard let directory = getcwd(nil, 0) else { return nil }
  defer { free(directory) }
  return String(systemPath: directory) + "/" + path
}
