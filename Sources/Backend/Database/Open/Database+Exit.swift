// Saves open databases at process exit. The variables of a main.swift are never released, so their databases would
// otherwise never be closed.

import Glibc
import NeedletailSystem

/// The databases that are to be saved when the process exits.
enum OpenDatabases {
  /// A database removes itself when it is freed, and so waits until a save in progress has ended.
  static let all = Guarded<[ObjectIdentifier: Unmanaged<Database>]>([:])
  /// The process that opened the newest database. A forked child that has opened none must not take the lock at exit,
  /// because another thread of the parent may have held it.
  nonisolated(unsafe) private static var home = HomeProcess.mark()
  private static let registration: Int32 = atexit { OpenDatabases.save() }

  static func add(_ database: Database) {
    _ = registration
    all.withLock {
      // A forked child drops its parent's entries. `remove` skips those, so their databases may have been freed.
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
          let closeFailed = database.options.closeFailed
          failures.append { closeFailed(error) }
        }
      }
    }
    for failure in failures { failure() }
  }
}

extension Database {
  /// Runs the final checkpoint at process exit. An error means that the last updates may be lost. The waits for the locks
  /// are bounded, because other threads keep running and may be waiting for the exiting thread.
  func saveAtExit() -> DatabaseError? {
    guard home.isHere else { return nil }
    // An update that stays open does not prevent the checkpoint. The file then only lacks the mark of a clean close.
    let hasRole = !role.isMine && role.lock(within_s: 1)
    defer { if hasRole { role.unlock() } }
    guard !writerLock.isMine else { return .insideUpdate }
    guard checkpointer.lock.lock(within_s: 30) else { return .inUse(path: path) }
    defer { checkpointer.lock.unlock() }
    guard writerLock.lock(within_s: 30) else { return .inUse(path: path) }
    defer { writerLock.unlock() }
    // Without a handover, the next writer would recover as after a crash.
    defer { endTurnIfIdle(&writer) }
    return hasRole && !writer.isClosed ? save() : savePublished()
  }
}
