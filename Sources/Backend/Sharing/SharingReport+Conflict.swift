// `DatabaseError.inUse` has many causes. This finds out afterwards which one applies, for error messages.

import Glibc

extension SharingReport {
  /// Why an open with `options` has thrown `inUse`, and what to do about it. The text follows the file's name.
  package static func conflict(at path: String, _ options: DatabaseOptions) -> String {
    let found: SharingReport?
    do throws(DatabaseError) { found = try SharingReport(path: path) } catch {
      if case .io(_, EACCES, _) = error { return needsAccess }
      if case .oldFileInUse = error { return "is shared by processes of an earlier release: stop them first" }
      return
        "is in use with another -shm file: that file was deleted, or the database was renamed or has a second hard "
        + "link. Close the database in every process"
    }
    guard let report = found else {
      return FileLock.hasWriter(path)
        ? "is already open for writing, without sharing: close it there first"
        : "is already open read-only, without sharing: close it there first"
    }
    let mode = options.requestedMode
    guard let writer = report.writer else {
      return mode.isShared
        ? "is already open read-only in a process that does not share it: close it there first"
        : "is already open in reader processes: open it shared, or close it there first (see needletail db readers)"
    }
    let state = "is already open for writing in process \(writer.pid) (\(writer.command))"
    if mode == .immutable { return state + ", which excludes checks and immutable opens: close it there first" }
    return mode.isReadOnly ? needsAccess : state + ": close it there first, or open it read-only"
  }

  private static let needsAccess = "is shared, which needs write access to its -shm file: grant that to this user"
}
