// The database file of an import. A new file gets its name only when it is complete and on disk.

import Glibc
import NeedletailBackend
import NeedletailSnapshot

enum ImportTarget {
  /// A C string, because a signal handler must not allocate. It is set before the handler is installed.
  nonisolated(unsafe) private static var temporaryPath: UnsafeMutablePointer<CChar>?

  /// Opens or creates the database at `path` for `body`, which must commit durably.
  static func with(_ path: String, _ body: (Database) throws -> Void) throws {
    guard !DatabaseCommand.isDirectory(path) else {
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
    let database = try DatabaseCommand.open(path)
    defer { database.close() }
    // The public API cannot set user words.
    guard database.durableWords.allSatisfy({ $0 == 0 }) else {
      throw DumpError("\(path) is a server's database, which only the server may change: import into another file")
    }
  }

  private static func create(_ path: String, _ body: (Database) throws -> Void) throws {
    let temporary = "\(path).importing-\(getpid())"
    unlink(temporary)
    removeOnSignal(temporary)
    defer { unlink(temporary) }
    do {
      let database = try Database.open(temporary)
      defer { database.close() }
      try body(database)
    }
    try AtomicFile.syncFile(temporary)
    // Unlike a rename, a link does not replace a file that has appeared meanwhile.
    guard link(temporary, path) == 0 else { throw AtomicFile.error("link", path, errno) }
    unlink(temporary)
    try AtomicFile.syncDirectory(of: path)
  }

  private static func removeOnSignal(_ path: String) {
    temporaryPath = strdup(path)
    for number in [SIGHUP, SIGINT, SIGTERM] {
      let previous = signal(number) { number in
        if let path = ImportTarget.temporaryPath { unlink(path) }
        signal(number, SIG_DFL)
        raise(number)
      }
      // The signal was ignored, as under nohup.
      if previous != nil { signal(number, previous) }
    }
  }
}
