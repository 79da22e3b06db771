// Notices that a database's path no longer names its file: after a rename, a switched link or a swapped directory.
//
// A reader leaves a working file only for one that opens. So the first read transaction of each second looks at the path,
// and tries to open another file that it finds there. A process that has opened such a file also leaves a notice in the
// old -shm file, which makes the next transaction look at once.
//
// A reader of a temporary copy watches the old file. It leaves as soon as that file has changed or has been converted,
// whether or not it opens, because the copy is outdated.
//
// A writer must not acknowledge a commit that no later open will find, whether or not the other file opens.

import CNeedletail
import Glibc
import NeedletailSystem
import Synchronization

/// Unchecked Sendable: `failure` is immutable, and the rest is atomic or has a lock.
final class PathWatch: @unchecked Sendable {
  /// Absolute, so that `chdir` has no effect. Its links are not resolved, because they may be switched.
  let path: String
  /// What a reader of a replaced file gets in place of a snapshot.
  let failure: SnapshotPointer
  private let lock: FileLock
  private let own: FileID
  private let original: CopiedFile?
  private let options: DatabaseOptions
  /// Keeps the memory of `notice` mapped.
  private let participant: Participant?
  private let notice: SharedWord
  private let seenNotice = Atomic<UInt64>(0)
  /// The second of the readers' last look, and that of the writer's. `time` is the cheapest clock.
  private let readersSecond: Atomic<Int>
  private let writersSecond = Atomic(0)
  /// The commits that have returned without a look at the path, and how many of them a later look has covered.
  private let unsyncedCommits = Atomic(0)
  private let checkedCommits = Atomic(0)
  private let hasRejectedWrite = Atomic(false)
  private let other = Guarded<OtherFile?>(nil)

  private struct FileID: Equatable {
    let device: dev_t
    let inode: ino_t

    init(_ status: stat) { (device, inode) = (status.st_dev, status.st_ino) }
  }

  /// What has taken the path.
  private struct OtherFile {
    /// Nil if the path names nothing.
    let id: FileID?
    let since_ms: Int
    /// The file's change time when it last opened.
    var openedAs_ms: Int?
    var hasWarned = false
  }

  /// Tools such as rsync bring the -shm file a moment after the database. An open in between would lose its -shm file.
  private static var settling_ms: Int { 500 }

  /// Nil if the open keeps its file. In a forked child, `parents` is the watch of the inherited database.
  init?(
    _ path: String, _ store: FilePageStore, _ participant: Participant?, _ options: DatabaseOptions, parents: PathWatch?
  ) {
    var status = stat()
    guard store.mode != .immutable, fstat(store.descriptor, &status) == 0,
      let absolute = parents?.path ?? absolutePath(path)
    else { return nil }
    (self.path, lock, self.participant) = (absolute, store.lock, participant)
    (original, own) = (store.original, FileID(store.original?.status ?? status))
    var options = options
    (options.mustExist, options.warmsCache, options.converts) = (true, false, false)
    // A trial as the sole writer would change the other file.
    if store.mode.isSoleWriter { options.readOnly = true }
    self.options = options
    if let participant {
      notice = participant.memory[.replaced]
    } else {
      notice = .allocate(capacity: 1)
      notice.initialize(to: Atomic(0))
    }
    // A forked child gets at least a second, in which it can resume its parent's snapshots.
    readersSecond = Atomic(time(nil) + (parents == nil ? 0 : 1))
    failure = .allocate(capacity: 1)
    failure.initialize(to: Snapshot())
    Snapshot.fail(failure, with: .replaced)
  }

  deinit {
    failure.deinitialize(count: 1).deallocate()
    if participant == nil { notice.deallocate() }
  }

  // MARK: Readers

  /// Whether a read transaction must call `isReplaced`. That is also so after the clock has been set back.
  @inline(__always) func isDue(at second: Int) -> Bool {
    UInt(bitPattern: readersSecond.load(ordering: .relaxed) &- second) > 1
      || notice.relaxed != seenNotice.load(ordering: .relaxed)
  }

  /// Whether the path names another file that opens. While it does, the check stays due.
  func isReplaced() -> Bool {
    let isUnchanged = other.withLock { other in
      let notice = notice.relaxed
      guard isDue(at: time(nil)) else { return true }
      guard case .unchanged = look() else { return false }
      other = nil
      postpone(notice)
      return true
    }
    if isUnchanged { return false }
    // A waiting `fork` would block the trial's open, and with it all threads that wait for this lock.
    Forks.delay()
    let (isReplaced, warning) = other.withLock { other -> (Bool, String?) in
      let notice = notice.relaxed
      guard isDue(at: time(nil)) else { return (false, nil) }
      // Other threads wait for the first trial of a file, but not for the repeated ones of a file that has failed.
      if other?.hasWarned == true { postpone(notice) }
      do throws(DatabaseError) {
        let isAnnounced = notice != 0 || hasRejectedWrite.load(ordering: .relaxed)
        guard try opensOtherFile(&other, isAnnounced: isAnnounced) else {
          postpone(notice)
          return (false, nil)
        }
        readersSecond.store(0, ordering: .relaxed)
        return (true, nil)
      } catch {
        postpone(notice)
        defer { other?.hasWarned = true }
        let warning = "\(path) no longer names the open database, so reads keep using the old file: \(error)"
        return (false, other?.hasWarned == true ? nil : warning)
      }
    }
    Forks.allow()
    if let warning { options.warn(warning) }
    return isReplaced
  }

  /// Counts from now, so that a slow trial is not followed by the next one at once.
  private func postpone(_ notice: UInt64) {
    readersSecond.store(time(nil), ordering: .relaxed)
    seenNotice.store(notice, ordering: .relaxed)
  }

  /// Throws if the path has lost the database, and names nothing that opens.
  private func opensOtherFile(_ other: inout OtherFile?, isAnnounced: Bool) throws(DatabaseError) -> Bool {
    guard case .other(let status) = look() else {
      other = nil
      return false
    }
    if original?.isSameStore(at: path) == true { return true }
    var now = timespec()
    clock_gettime(CLOCK_REALTIME, &now)
    let (id, changed_ms) = (status.map(FileID.init), status?.st_ctim.milliseconds)
    if other == nil || other?.id != id { other = OtherFile(id: id, since_ms: changed_ms ?? now.milliseconds) }
    guard let file = other, (isAnnounced && id != nil) || abs(now.milliseconds - file.since_ms) >= Self.settling_ms
    else {
      return false
    }
    guard options.triesReplacement else { return id != nil }
    if let changed_ms, file.openedAs_ms == changed_ms { return true }
    var options = options
    options.warn = { _ in }
    do { try Database.open(path, options).close() } catch .oldFormat {
      // A trial neither converts nor copies, and does not wait for another process to do so.
      try OldDatabase(path: path, as: .reader, waits: false)?.close()
    }
    other?.openedAs_ms = changed_ms
    return true
  }

  // MARK: Writers

  /// Called before an update. A durable one can afford a system call, and the others make one each second.
  func checkName(before durability: Durability) throws(DatabaseError) {
    let second = time(nil)
    guard durability == .durable || writersSecond.load(ordering: .relaxed) != second || notice.relaxed != 0 else {
      return
    }
    try checkName()
    writersSecond.store(second, ordering: .relaxed)
  }

  func noteUnsyncedCommit() { unsyncedCommits.wrappingAdd(1, ordering: .relaxed) }

  /// Called after a `sync`, which acknowledges the commits that were not durable.
  func checkNameAfterSync() throws(DatabaseError) {
    let commits = unsyncedCommits.load(ordering: .relaxed)
    guard commits > checkedCommits.load(ordering: .relaxed) else { return }
    try checkName()
    checkedCommits.max(commits, ordering: .relaxed)
  }

  /// Throws unless the path names the file. Readers then look at once, so that they do not find the rejected commit.
  func checkName() throws(DatabaseError) {
    guard case .other = look() else { return }
    hasRejectedWrite.store(true, ordering: .relaxed)
    readersSecond.store(0, ordering: .relaxed)
    writersSecond.store(0, ordering: .relaxed)
    throw .replaced
  }

  // MARK: The path

  private enum Finding {
    case unchanged
    /// Nil if the path names nothing that this process can see.
    case other(stat?)
  }

  /// The signs that need no path: another file has taken the -shm file's name, or this one has been deleted.
  private var isAbandoned: Bool {
    var file = stat()
    return notice.relaxed != 0 || (original == nil && fstat(lock.borrowedDescriptor, &file) == 0 && file.st_nlink == 0)
  }

  private func look() -> Finding {
    let hasChanged = original?.hasChanged(at: path) == true
    if !hasChanged, nt_names_file(path.systemBytes, own.device, own.inode) { return .unchanged }
    var status = stat()
    guard stat(path, &status) == 0 else {
      // Other errors mean that the process may not look, as after it has changed its user.
      return errno == ENOENT || errno == ENOTDIR || isAbandoned ? .other(nil) : .unchanged
    }
    // A copy-up on overlayfs can change the numbers of the open file too.
    return !hasChanged && (FileID(status) == own || lock.covers(path: path)) ? .unchanged : .other(status)
  }
}

extension timespec {
  fileprivate var milliseconds: Int { tv_sec &* 1_000 &+ tv_nsec / 1_000_000 }
}
