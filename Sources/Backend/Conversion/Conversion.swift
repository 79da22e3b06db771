// A writer replaces a file of versions 1 to 3 with a copy in the current version. It holds the old file's locks, and:
//   1. creates PATH.converting, with the old file's owner and permissions, and locks it
//   2. loads the entries
//   3. syncs the copy
//   4. renames it to PATH
//   5. syncs the directory, and releases both files
// The old file is never written, and the path leads to the copy only after step 3. So a kill or a power failure leaves
// the old file or the whole new one.
//
// After a kill before step 5, a power failure could still undo the rename, and with it the commits of later writers. So
// every writer of a fresh copy repeats that step. It recognizes one by the checkpoint number in the first meta page.

import CNeedletail
import Glibc
import NeedletailSystem

/// What an open has found that converted its file for good.
package struct ConversionReport: Sendable, Equatable {
  /// The old file's format version.
  package let version: UInt32
  /// The bytes in use, as in `DatabaseStatistics.liveBytes`.
  package let bytesBefore: UInt64
  package let bytesAfter: UInt64
}

/// What a conversion needs of its surroundings. Tests replace it, to inject errors and to learn what is durable when.
struct ConversionSystem: Sendable {
  // Each returns 0, or sets `errno`.
  var changeOwner: @Sendable (Int32, uid_t, gid_t) -> Int32 = { fchown($0, $1, $2) }
  var sync: @Sendable (Int32) -> Int32 = { fsync($0) }
  var rename: @Sendable (String, String) -> Int32 = { NeedletailBackend.rename($0, $1) }

  var syncDirectory: @Sendable (_ file: String) throws(DatabaseError) -> Void = { (file) throws(DatabaseError) in
    try File<DatabaseError>.syncName(of: file)
  }
  var temporaryDirectory: @Sendable () -> String = NeedletailSystem.temporaryDirectory
}

enum Conversion {
  /// The checkpoint number in the first meta page of a fresh copy. Other files have only odd numbers there.
  static var freshCheckpoint: UInt64 { 4 }

  /// Called by every open before it takes a lock. It reads one page of a current file. Throws `oldFormat`
  /// or `oldFileInUse`.
  static func admit(_ lock: FileLock, path: String, as mode: AccessMode, _ options: DatabaseOptions)
    throws(DatabaseError)
  {
    guard let page = OldMetaPage.first(in: lock.borrowedDescriptor) else { return }
    if page.isOld {
      throw lock.hasParticipants ? .oldFileInUse(path: path) : .oldFormat(path: path, version: page.version)
    }
    guard page.checkpoint == freshCheckpoint else { return }
    try lock.enterGate(.shared, path: path)
    lock.leaveGate()
    guard !mode.isReadOnly, !mutant(.freshCopyTrusted) else { return }
    do { try options.conversionSystem.syncDirectory(try requireResolved(path)) } catch .io(_, EACCES, _) {
      // Another user has converted the file. This one may not read the directory, and could otherwise never write.
    }
  }

  /// Nil if another file has taken the path meanwhile. `old` must have a writer's locks.
  static func replace(_ old: OldDatabase, _ options: DatabaseOptions) throws(DatabaseError) -> ConversionReport? {
    let (path, system) = (try requireResolved(old.path), options.conversionSystem)
    let temporary = path + ".converting"
    func check(_ result: Int32, _ step: @autoclosure () -> String) throws(DatabaseError) {
      let code = errno
      guard result == 0 else { throw .cannotConvert(path: old.path, step: step(), errno: code) }
    }
    unlink(temporary)
    let copy: FileLock
    do { copy = try FileLock.open(temporary, access: O_RDWR | O_CREAT | O_EXCL, mode: 0o600) } catch {
      throw .cannotConvert(path: old.path, step: "create \(temporary)", errno: error.code)
    }
    defer {
      if copy.covers(path: temporary) { unlink(temporary) }
      copy.release()
    }
    try copy.enterGate(.exclusive, path: temporary)
    try copy.lockUnshared(path: temporary, as: .writer)
    let (from, to) = (old.lock.borrowedDescriptor, copy.borrowedDescriptor)
    var (wanted, found) = (stat(), stat())
    try check(fstat(from, &wanted) | fstat(to, &found), "read its owner")
    if (wanted.st_uid, wanted.st_gid) != (found.st_uid, found.st_gid) {
      try check(system.changeOwner(to, wanted.st_uid, wanted.st_gid), "keep its owner and group")
    }
    try check(nt_copy_acl(from, to), "keep its access control list")
    try check(fchmod(to, wanted.st_mode & 0o7777), "keep its mode")

    let bytes: UInt64
    do { bytes = try old.load(into: copy, path: temporary, options) } catch .noSpace {
      throw .cannotConvert(path: old.path, step: "write \(temporary)", errno: ENOSPC)
    }
    // Not `fdatasync`, which may omit the owner and the mode.
    if !mutant(.copyNotSynced) { try check(system.sync(to), "sync \(temporary)") }
    guard old.lock.covers(path: path), copy.covers(path: temporary) else { return nil }
    try check(system.rename(temporary, path), "replace the file, which may be a mount point")
    if !mutant(.renameNotSynced) { try system.syncDirectory(path) }
    if wanted.st_nlink > 1 {
      options.warn("\(old.path) has been converted into a new file. Its other hard links still name the old one")
    }
    return ConversionReport(version: old.version, bytesBefore: old.bytesInUse, bytesAfter: bytes)
  }
}
