// The file lock belongs to the process that opened the database, whatever its forked children do.

import Foundation
import NeedletailBackend
import Synchronization

/// The owner closes at once, so the child may not have run its fork handler yet.
func forkThenClose(_ folder: String, _ checks: Checks) throws {
  let path = folder + "/db"
  try Database.open(path).close()
  for readOnly in [false, true] {
    for function in ["fork", "_Fork"] where dlsym(nil, function) != nil {
      let children = try IdleChildren()
      let database = try open(path, readOnly: readOnly)
      children.add(using: function)
      database.close()
      checks.equal(try isLocked(path), false, "locked after \(function) and close, read-only: \(readOnly)")
      children.end(expecting: 1, checks)
    }
  }
}

func forkThenKill(_ folder: String, _ checks: Checks) throws {
  let path = folder + "/db"
  try Database.open(path).close()
  for readOnly in [false, true] {
    let children = try IdleChildren()
    let status = inChild {
      let database = try open(path, readOnly: readOnly)
      children.add()
      return withExtendedLifetime(database) { raise(SIGKILL) == 0 }
    }
    checks.equal(status, SIGKILL, "wait status of the owner")
    checks.expect(try becomesUnlocked(path), "unlocked after the owner was killed, read-only: \(readOnly)")
    children.end(expecting: 1, checks)
  }
}

func forkChildCloses(_ folder: String, _ checks: Checks) throws {
  let path = folder + "/db"
  var database: Database? = try Database.open(path)
  for function in ["fork", "_Fork"] where dlsym(nil, function) != nil {
    for way in ["close", "deinit"] {
      let status = inChild(using: function) {
        // These reuse the number of any descriptor that the fork handler closed.
        let files = (0..<16).map { _ in Glibc.open("/dev/null", O_RDONLY) }
        if way == "close" { database?.close() } else { database = nil }
        return files.allSatisfy { fcntl($0, F_GETFD) >= 0 }
      }
      checks.equal(status, 0, "wait status of a child after \(function) and \(way)")
      checks.equal(try isLocked(path), true, "locked after \(function) and the child's \(way)")
    }
  }
  database?.close()
}

/// `exit` saves the open databases. It must not touch those that the child inherited and released.
func forkChildReopens(_ folder: String, _ checks: Checks) throws {
  var inherited = try (0..<4).map { try open("\(folder)/\($0)") }
  // The child would otherwise print the buffered output again.
  fflush(nil)
  let status = inChild {
    let own = try open(folder + "/own")
    inherited = []
    // Overwrites the memory of the released databases.
    let filler = (1..<2_000).map { [UInt8](repeating: 0x55, count: $0) }
    try own.set("key")
    withExtendedLifetime((own, filler)) { exit(0) }
  }
  checks.equal(status, 0, "wait status of a child that exits with its own database open")
  checks.equal(try count(at: folder + "/own"), 1, "entries that the child left")
  for database in inherited { database.close() }
}

/// One thread opens and closes while another forks. The owner then exits with the database open.
func forkDuringOpen(_ folder: String, _ checks: Checks) throws {
  let path = folder + "/db"
  try Database.open(path).close()
  let children = try IdleChildren()
  defer { children.end(expecting: 100, checks) }
  let status = inChild {
    let forks = Background(times: 100) { children.add() }
    while true {
      let database = try open(path)
      if forks.isDone { withExtendedLifetime(database) { _exit(0) } }
      database.close()
    }
  }
  checks.equal(status, 0, "wait status of an owner whose every open must succeed")
  checks.expect(try becomesUnlocked(path), "unlocked after the owner exited")
}

/// The lock has its own descriptor. It must be on the file that was opened, even if the name changes in between.
func replacingDuringOpen(_ folder: String, _ checks: Checks) throws {
  let (path, names) = (folder + "/db", ["a", "b"])
  for name in names {
    let database = try open("\(folder)/\(name)")
    try database.set("key", in: name)
    database.close()
  }
  symlink("a", path)
  let replacements = Background(times: 5_000) {
    for name in names where symlink(name, path + ".new") == 0 { rename(path + ".new", path) }
  }
  var unlocked = 0
  while !replacements.isDone {
    // The open may give up on a name that keeps changing.
    guard let database = try? open(path, readOnly: true) else { continue }
    var reader = try database.reader()
    let name = (try? reader.count(in: "a")) == 1 ? "a" : "b"
    if try !isLocked("\(folder)/\(name)") { unlocked += 1 }
    database.close()
  }
  checks.equal(unlocked, 0, "opens that left their file unlocked")
}

// MARK: Support

private func open(_ path: String, readOnly: Bool = false) throws -> Database {
  var options = DatabaseOptions()
  options.readOnly = readOnly
  options.hugePages = false
  return try Database.open(path, options)
}

private func isLocked(_ path: String) throws -> Bool {
  do {
    try open(path).close()
    return false
  } catch DatabaseError.inUse {
    return true
  }
}

/// A child drops its reference to the lock when it first runs, which may be after its parent's death.
private func becomesUnlocked(_ path: String) throws -> Bool {
  for _ in 0..<6000 {
    if try !isLocked(path) { return true }
    usleep(10_000)
  }
  return false
}

/// Swift marks `fork` unavailable. `_Fork` runs no fork handlers.
private func forkProcess(using function: String) -> pid_t {
  let child = unsafeBitCast(dlsym(nil, function), to: (@convention(c) () -> pid_t).self)()
  precondition(child >= 0, "\(function) failed with errno \(errno)")
  return child
}

/// Runs `body` in a child and returns the wait status: 0 if `body` returned true.
private func inChild(using function: String = "fork", _ body: () throws -> Bool) -> Int32 {
  let child = forkProcess(using: function)
  if child == 0 {
    alarm(60)
    _exit((try? body()) == true ? 0 : 1)
  }
  var status: Int32 = 0
  waitpid(child, &status, 0)
  return status
}

/// Forked children that do nothing until `end`, or until the test process exits.
private struct IdleChildren {
  private let (readEnd, writeEnd): (Int32, Int32)
  /// Each child writes a byte here before it exits. `waitpid` cannot report the crash of a child whose parent has died.
  private let survivors: (readEnd: Int32, writeEnd: Int32)

  init() throws {
    (readEnd, writeEnd) = try Self.makePipe()
    survivors = try Self.makePipe()
  }

  private static func makePipe() throws -> (Int32, Int32) {
    var ends: [Int32] = [0, 0]
    guard pipe(&ends) == 0 else { throw POSIXError(.EMFILE) }
    return (ends[0], ends[1])
  }

  func add(using function: String = "fork") {
    guard forkProcess(using: function) == 0 else { return }
    close(writeEnd)
    var byte: UInt8 = 0
    _exit(read(readEnd, &byte, 1) == 0 && write(survivors.writeEnd, &byte, 1) == 1 ? 0 : 1)
  }

  /// A child that has crashed holds no lock either, so a test proves nothing unless all children have survived.
  func end(expecting count: Int, _ checks: Checks) {
    for descriptor in [writeEnd, readEnd, survivors.writeEnd] { close(descriptor) }
    let reports = FileHandle(fileDescriptor: survivors.readEnd, closeOnDealloc: true).readDataToEndOfFile()
    checks.equal(reports.count, count, "idle children that survived")
  }
}

/// Repeats `body` on another thread.
private final class Background: Sendable {
  private let done = Atomic(false)
  var isDone: Bool { done.load(ordering: .acquiring) }

  init(times: Int, _ body: @escaping @Sendable () -> Void) {
    Thread.detachNewThread { [self] in
      for _ in 0..<times { body() }
      done.store(true, ordering: .releasing)
    }
  }
}
