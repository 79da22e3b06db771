// The data directory: its locks and its layout.
//
//   D/member/lock       held with flock by the running server
//   D/member/identity   the directory's IDs and its complete parts: IdentityFile.swift
//   D/member/origin     a hash of the data that an initial member began with: OriginFile.swift
//   D/member/history    the history's ID and the last known members: HistoryFile.swift
//   D/member/db         the database
//   D/member/wal/       WAL segments, or a link to them: LogOwner.swift. Also held with flock
//
// A replica has no origin, history or WAL. ReplicaFiles.swift describes its own files.
import Glibc
import NeedletailBackend
import NeedletailMVCC
import NeedletailSnapshot
import NeedletailSystem

/// Owned by the node. The lock is held until `close`.
package final class DataDirectory: MemberDirectory {
  package let path: String
  package private(set) var identityFile: IdentityFile
  package var identity: StoreIdentity { identityFile.store }
  package var databasePath: String { path + "/member/db" }
  package var logPath: String { path + "/member/wal" }
  private var lock: Int32
  private var logLock: Int32 = -1
  private var logOwner: LogOwner?

  /// Opens and locks the directory, and creates it if it is missing. `log` is a separate directory for the WAL.
  /// `identity` is used only for a new directory.
  package init(
    _ path: String, log: String? = nil, identity: StoreIdentity = ClusterPlan().identity, isReplica: Bool = false
  ) throws(RecoveryError) {
    self.path = path
    try MemberFile.makeDirectory(path)
    try MemberFile.makeDirectory(path + "/member")
    lock = try DataDirectory.takeLock(path + "/member/lock", O_RDWR | O_CREAT, of: path)
    do throws(RecoveryError) {
      identityFile = try DataDirectory.loadIdentity(path + "/member", identity, isReplica: isReplica)
      guard identityFile.isReplica == isReplica else {
        throw .badIdentity(
          path: path,
          why: isReplica
            ? "this is a member's data directory: choose another --data-dir for the replica"
            : "this is a replica's data directory: start with --replica-of, or choose another --data-dir")
      }
      if isReplica { return }
      if let log { try MemberFile.makeDirectory(log) }
      logOwner = try LogOwner(of: log ?? logPath, for: path, hasNamed: log != nil)
      // Without this check, the advice to move the WAL would be about that of another directory.
      if let log, !DataDirectory.holdsLog(log) { _ = try LogOwner(of: logPath, for: path, hasNamed: true) }
      if let log {
        if DataDirectory.holdsLog(log), !hasLog { unlink(logPath) }
        try DataDirectory.place(log: logPath, in: log)
      }
      try MemberFile.makeDirectory(logPath)
      logLock = try DataDirectory.takeLock(logPath, O_RDONLY | O_DIRECTORY, of: logPath)
    } catch {
      Glibc.close(lock)
      // `deinit` runs if all properties were already initialized, and must not close the descriptor again.
      lock = -1
      throw error
    }
  }

  /// False if member/wal is a link that leads to no WAL any more, or to that of another directory.
  private var hasLog: Bool {
    do { _ = try LogOwner(of: logPath, for: path, hasNamed: true) } catch .logOfAnother { return false } catch {}
    return DataDirectory.holdsLog(logPath)
  }

  package func close() {
    for descriptor in [logLock, lock] where descriptor >= 0 { Glibc.close(descriptor) }
    (logLock, lock) = (-1, -1)
  }

  deinit { close() }

  /// Whether a server or a restore has created a store in `path`.
  package static func isMade(_ path: String) -> Bool {
    ["identity", "db"].contains { access("\(path)/member/\($0)", F_OK) == 0 }
  }

  /// Whether the directory was restored without a list of members, and no server has started on it yet.
  package static func awaitsStartAlone(_ path: String) -> Bool {
    (try? IdentityFile.load(path + "/member"))?.parts == .tree && HistoryFile(in: path).load()?.isAloneByDefault == true
  }

  /// The path and its ancestors that do not exist, deepest first.
  package static func missing(_ path: String) -> [String] {
    let parent = parentDirectory(of: path)
    guard access(path, F_OK) != 0, errno == ENOENT, parent != path else { return [] }
    return [path] + missing(parent)
  }

  /// Places the WAL in another directory through a symbolic link, so later starts find it with or without --wal-dir.
  /// Throws if a WAL already exists elsewhere.
  package static func place(log link: String, in directory: String) throws(RecoveryError) {
    try MemberFile.makeDirectory(directory)
    guard let resolved = resolvedPath(directory) else { throw .system(operation: "find", path: directory, code: errno) }
    if let there = resolvedPath(link) {
      if there == resolved { return }
      // This fails unless the old directory is empty.
      guard rmdir(link) == 0 else { throw .logElsewhere(log: there, wanted: resolved) }
    }
    guard symlink(resolved, link) == 0 else { throw .system(operation: "link", path: link, code: errno) }
    try MemberFile.syncName(of: link)
  }

  package static func takeLock(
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

  /// The last checkpoint of the database file at `path`. An old file is neither converted nor copied.
  static func checkpoint(of path: String) throws(RecoveryError) -> SnapshotHeader {
    var options = DatabaseOptions()
    options.readOnly = true
    options.create = false
    let source: any EntrySource
    do { source = try openEntries(path, options) } catch { throw .database(error) }
    defer { source.close() }
    return source.header
  }
}

extension DataDirectory {
  private static func loadIdentity(
    _ directory: String, _ identity: StoreIdentity, isReplica: Bool
  ) throws(RecoveryError) -> IdentityFile {
    if let file = try IdentityFile.load(directory) { return file }
    // An existing database or WAL belongs to a store that lost its identity file. A new identity would hide that.
    let found = access(directory + "/db", F_OK) == 0 ? "a database" : holdsLog(directory + "/wal") ? "a log" : nil
    if let found {
      throw .badIdentity(
        path: directory + "/identity",
        why: "missing, although the directory holds \(found): restore the file, or restore the directory from a backup")
    }
    var file = IdentityFile(identity, parts: [])
    file.isReplica = isReplica
    try file.save(directory)
    return file
  }

  static func holdsLog(_ path: String) -> Bool {
    (try? MemberFile.names(in: path))?.contains { $0.hasSuffix(".wal") } ?? false
  }

  /// Records that the database and the WAL exist on disk, and belong together. Neither is ever created again.
  package func markComplete() throws(RecoveryError) {
    try logOwner.take()?.record()
    guard identityFile.parts != .all || identityFile.version != IdentityFile.version else { return }
    do throws(RecoveryError) { try save(parts: .all) } catch {
      // On a full disk, the upgrade can wait for a later start.
      if identityFile.version == 1, case .system(_, _, ENOSPC) = error { return }
      throw error
    }
  }

  func save(parts: IdentityFile.Parts) throws(RecoveryError) {
    var file = identityFile
    (file.parts, file.version) = (parts, IdentityFile.version)
    try file.save(path + "/member")
    identityFile = file
  }
}
