// The database file of an import. A new file gets its name only when it is complete and on disk.

import Glibc
import NeedletailBackend
import NeedletailDumps
import NeedletailMember
import NeedletailSnapshot
import NeedletailSystem

enum ImportTarget {
  /// A C string, because a signal handler must not allocate. It is set before the handler is installed.
  nonisolated(unsafe) private static var temporaryPath: UnsafeMutablePointer<CChar>?

  /// Opens or creates the database at `path` for `body`, which must commit durably.
  static func with(_ path: String, _ body: (Database) throws -> Void) throws {
    guard !isDirectory(path), !path.hasSuffix("/") else {
      throw DumpError("\(path) is a directory: name a database file outside any server's data directory")
    }
    guard access(path, F_OK) == 0 else { return try create(path, body) }
    try rejectServerDatabase(path)
    var options = DatabaseOptions()
    options.create = false
    let database = try DatabaseCommand.open(file: path, options)
    defer { database.close() }
    try body(database)
  }

  private static func rejectServerDatabase(_ path: String) throws {
    let source = try DatabaseCommand.entries(of: DatabaseCommand.file(in: path))
    defer { source.close() }
    // The public API cannot set user words.
    guard source.header.words.allSatisfy({ $0 == 0 }) else {
      throw DumpError("\(path) is a server's database, which only the server may change: import into another file")
    }
  }

  private static func create(_ path: String, _ body: (Database) throws -> Void) throws {
    // Missing directories are created last, so that a failed import leaves none.
    let temporary = "\(DataDirectory.missing(path).last ?? path).importing-\(getpid())"
    unlink(temporary)
    removeOnSignal(temporary)
    defer { unlink(temporary) }
    do {
      let database = try Database.open(temporary)
      defer { database.close() }
      try body(database)
    }
    try MemberFile.makeDirectory(parentDirectory(of: path))
    try File<SnapshotError>.publish(temporary, as: path)
  }

  private static func removeOnSignal(_ path: String) {
    temporaryPath = strdup(path)
    Termination.handle { number in
      if let path = ImportTarget.temporaryPath { unlink(path) }
      Termination.exit(on: number)
    }
  }
}
