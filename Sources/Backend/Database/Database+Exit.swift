// The end of a program that has not closed its databases. What a main.swift keeps in variables lives as long as the
// process, so nothing lets go of it; what was published is made durable all the same.

import Glibc
import NeedletailThreads

/// The databases that are to be saved when the process exits.
enum OpenDatabases {
  /// Each until its end, which waits while it is being saved.
  static let all = Guarded<[ObjectIdentifier: Unmanaged<Database>]>([:])
  /// Of the newest. A forked child that exits has none of its own, and another thread of the parent may have had the
  /// lock.
  nonisolated(unsafe) private static var home = HomeProcess.mark()
  private static let registration: Int32 = atexit { OpenDatabases.save() }

  static func add(_ database: Database) {
    _ = registration
    all.withLock {
      // In a forked child these belong to the parent. `remove` skips them, so they may have been freed.
      if !home.isHere { $0.removeAll() }
      home = database.home
      $0[ObjectIdentifier(database)] = Unmanaged.passUnretained(database)
    }
  }

  static func remove(_ database: Database) {
    guard database.home.isHere else { return }
    all.withLock { $0[ObjectIdentifier(database)] = nil }
  }

  private static func save() {
    guard home.isHere else { return }
    var failures: [() -> Void] = []
    all.withLock { all in
      for database in all.values {
        database._withUnsafeGuaranteedRef { database in
          guard let error = database.saveAtExit() else { return }
          let closeFailed = database.closeFailed
          failures.append { closeFailed(error) }
        }
      }
    }
    for failure in failures { failure() }
  }
}

extension Database {
  /// Returns why the last updates are lost, if they are. Other threads go on meanwhile, and one of them may wait for
  /// this one.
  fileprivate func saveAtExit() -> DatabaseError? {
    let patience_s = 30
    guard home.isHere else { return nil }
    guard !writerLock.isMine, checkpointLock.lock(within_s: patience_s) else { return .inUse(path: path) }
    defer { checkpointLock.unlock() }
    guard writerLock.lock(within_s: patience_s) else { return .inUse(path: path) }
    defer { writerLock.unlock() }
    return writer.isClosed ? nil : save()
  }
}
