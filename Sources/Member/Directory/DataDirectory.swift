// The data directory: who owns it and where its files lie.
//
//   D/member/lock       held with flock by the running server
//   D/member/identity   whose it is and what is complete in it: IdentityFile.swift
//   D/member/origin     of an initial member of a cluster, a hash of the data that it began with: OriginFile.swift
//   D/member/db         the tree
//   D/member/wal/       segments of the write-ahead log; held with flock, too, since a copy of D may link to the same one
import Glibc
import NeedletailBackend
import NeedletailMVCC

/// Owned by the node; the lock is held until `close`.
package final class DataDirectory: MemberDirectory {
  package let path: String
  package private(set) var identityFile: IdentityFile
  package var identity: StoreIdentity { identityFile.store }
  package var databasePath: String { path + "/member/db" }
  package var logPath: String { path + "/member/wal" }
  private var lock: Int32
  private var logLock: Int32 = -1

  /// Opens the directory, making it where it is missing, and takes its lock. `log` is where the log shall lie, if not
  /// here. `identity`: what a new directory is to be.
  package init(
    _ path: String, log: String? = nil, identity: StoreIdentity = ClusterPlan().identity
  ) throws(RecoveryError) {
    self.path = path
    try DataDirectory.makeDirectory(path)
    try DataDirectory.makeDirectory(path + "/member")
    lock = try DataDirectory.takeLock(path + "/member/lock", O_RDWR | O_CREAT, of: path)
    do throws(RecoveryError) {
      identityFile = try DataDirectory.loadIdentity(path + "/member", identity)
      if let log { try DataDirectory.place(log: path + "/member/wal", in: log) }
      try DataDirectory.makeDirectory(logPath)
      logLock = try DataDirectory.takeLock(logPath, O_RDONLY | O_DIRECTORY, of: logPath)
    } catch {
      Glibc.close(lock)
      // `deinit` runs where everything was set already.
      lock = -1
      throw error
    }
  }

  package func close() {
    for descriptor in [logLock, lock] where descriptor >= 0 { Glibc.close(descriptor) }
    (logLock, lock) = (-1, -1)
  }

  deinit { close() }

  /// Whether a server, or a restore, has made a store there.
  package static func isMade(_ path: String) -> Bool {
    ["identity", "db"].contains { access("\(path)/member/\($0)", F_OK) == 0 }
  }

  /// Makes a directory, with those above it, and its name durable; one that exists already is fine.
  static func makeDirectory(_ path: String) throws(RecoveryError) {
    var made = mkdir(path, 0o700)
    let parent = parent(of: path)
    if made != 0, errno == ENOENT, parent != path, parent != "." {
      try makeDirectory(parent)
      made = mkdir(path, 0o700)
    }
    let code = errno
    if made == 0 { return try syncDirectory(parent) }
    var status = stat()
    guard code == EEXIST, stat(path, &status) == 0, status.st_mode & S_IFMT == S_IFDIR else {
      throw .system(operation: "create directory", path: path, code: code == EEXIST ? ENOTDIR : code)
    }
  }

  /// Has the log lie in another directory, by a link: whoever opens the data directory later finds it there, told of it
  /// or not. A log that lies elsewhere already is not left behind.
  static func place(log link: String, in directory: String) throws(RecoveryError) {
    try makeDirectory(directory)
    guard let resolved = realpath(directory, nil) else {
      throw .system(operation: "find", path: directory, code: errno)
    }
    defer { free(resolved) }
    if let there = realpath(link, nil) {
      defer { free(there) }
      if strcmp(there, resolved) == 0 { return }
      // Empty, or with a log in it.
      guard rmdir(link) == 0 else {
        throw .logElsewhere(log: String(cString: there), wanted: String(cString: resolved))
      }
    }
    guard symlink(resolved, link) == 0 else { throw .system(operation: "link", path: link, code: errno) }
    try syncDirectory(parent(of: link))
  }

  static func takeLock(
    _ file: String, _ flags: Int32, of directory: String
  ) throws(RecoveryError) -> Int32 {
    let descriptor = open(file, flags | O_CLOEXEC, 0o600)
    guard descriptor >= 0 else { throw .system(operation: "open", path: file, code: errno) }
    while flock(descriptor, LOCK_EX | LOCK_NB) != 0 {
      let code = errno
      if code == EINTR { continue }
      Glibc.close(descriptor)
      throw code == EWOULDBLOCK
        ? .directoryInUse(path: directory) : .system(operation: "lock", path: file, code: code)
    }
    return descriptor
  }

  static func parent(of path: String) -> String {
    path.lastIndex(of: "/").map { $0 == path.startIndex ? "/" : String(path[..<$0]) } ?? "."
  }

  static func syncDirectory(_ path: String) throws(RecoveryError) {
    let descriptor = open(path, O_RDONLY | O_DIRECTORY | O_CLOEXEC)
    guard descriptor >= 0 else { throw .system(operation: "open", path: path, code: errno) }
    defer { Glibc.close(descriptor) }
    guard fsync(descriptor) == 0 else { throw .system(operation: "sync", path: path, code: errno) }
  }
}

extension DataDirectory {
  private static func loadIdentity(
    _ directory: String, _ identity: StoreIdentity
  ) throws(RecoveryError) -> IdentityFile {
    if let file = try IdentityFile.load(directory) { return file }
    // What else is there belongs to a store that lost this file: a new identity would hide that.
    let found = access(directory + "/db", F_OK) == 0 ? "a database" : holdsLog(directory + "/wal") ? "a log" : nil
    if let found {
      throw .badIdentity(
        path: directory + "/identity",
        why: "missing, although the directory holds \(found): restore the file, or restore the directory from a backup")
    }
    let file = IdentityFile(identity, parts: [])
    try file.save(directory)
    return file
  }

  private static func holdsLog(_ path: String) -> Bool {
    guard let directory = opendir(path) else { return false }
    defer { closedir(directory) }
    while let entry = readdir(directory) {
      let isSegment = withUnsafeBytes(of: entry.pointee.d_name) { name in
        name.prefix { $0 != 0 }.suffix(4).elementsEqual(".wal".utf8)
      }
      if isSegment { return true }
    }
    return false
  }

  /// Release 0.1.0 did not say of a directory that it restored that its log is still to be made. Such a one has no log,
  /// its database was opened once, to fill it, and has revisions without an entry. Written down before the database is
  /// opened, so that a start that is killed may begin again.
  package func upgradeRestored() throws(RecoveryError) {
    guard identityFile.version == 1, !DataDirectory.holdsLog(logPath), access(databasePath, F_OK) == 0 else { return }
    var options = DatabaseOptions()
    options.readOnly = true
    let database: Database
    do { database = try Database.open(databasePath, options) } catch { return }
    defer { database.close() }
    let words = database.durableWords
    guard database.lives == 1, words[StoreWord.appliedIndex] == 0, words[StoreWord.revision] > Store.firstRevision
    else { return }
    try save(parts: .tree)
  }

  /// Tree and log are on disk: from now on neither is made again.
  package func markComplete() throws(RecoveryError) {
    guard identityFile.parts != .all || identityFile.version != IdentityFile.version else { return }
    do throws(RecoveryError) { try save(parts: .all) } catch {
      // An upgrade can wait for a start with room on the disk.
      if identityFile.version == 1, case .system(_, _, ENOSPC) = error { return }
      throw error
    }
  }

  private func save(parts: IdentityFile.Parts) throws(RecoveryError) {
    var file = identityFile
    (file.parts, file.version) = (parts, IdentityFile.version)
    try file.save(path + "/member")
    identityFile = file
  }
}
