// The engine's errors. Invalid input and corrupt files cause one of these, never a trap.
import NeedletailSystem

/// The kind of corruption found in a page or a file.
@nonexhaustive public enum CorruptionReason: String, Sendable, Equatable {
  case pageOutOfFile = "page number beyond the end of the file"
  case identity = "page carries another page's number"
  case kind = "page is not of the expected type or level"
  case transaction = "page is newer than its parent"
  case bounds = "an offset or a length points outside the page"
  case checksum = "checksum does not match the contents"
  case order = "keys are not in strictly ascending order"
  case tag = "a key's tag or fork does not match the key"
  case fences = "a key lies outside its page's fences"
  case prefix = "a page's prefix does not follow from its fences"
  case count = "a live-entry count is wrong"
  case sharedPage = "page is reachable twice"
  case freePage = "page is reachable and marked free"
  case leakedPage = "page is neither reachable nor free"
  case depth = "tree is deeper than any valid tree"
  case stale = "page is not the one written last: the disk lost a write"
}

/// An error thrown by a database operation. Later releases may add cases.
@nonexhaustive public enum DatabaseError: Error, Sendable, Equatable {
  /// A system call failed. `offset` is the position in the file, if the call has one.
  case io(operation: String, errno: Int32, offset: UInt64)
  /// The file system is full, or the file has reached `DatabaseOptions.reservation`. Published data is intact, and
  /// updates that delete still work.
  case noSpace(bytes: UInt64)
  /// The disk became full while an update was being synced. The update is not rolled back, so do not repeat it. The next
  /// successful sync saves it.
  case noSpaceToSync
  /// The memory for a key, a value or an update's pages cannot be allocated within `limit`. The database stays writable.
  case outOfMemory(bytes: Int, limit: String)
  /// A page is corrupt. No wrong data was returned, and the rest of the database remains usable.
  case corrupt(page: UInt32, reason: CorruptionReason)
  /// A value of a compressed tree, or its dictionary, is damaged. No wrong data was returned.
  case undecodable(tree: String)
  /// The file has no usable meta page.
  case noValidMeta(path: String, detail: String)
  /// The file is not a Needletail database.
  case notADatabase(path: String)
  /// A newer release wrote the file.
  case unsupportedVersion(found: UInt32, supported: UInt32)
  /// The file has the format of an earlier release, and this call does not convert it.
  case oldFormat(path: String, version: UInt32)
  /// The file has the format of an earlier release, and another process has it open. Releases cannot share such a file.
  case oldFileInUse(path: String)
  /// A writer cannot replace a file of an earlier release with a converted one. The file is unchanged.
  case cannotConvert(path: String, step: String, errno: Int32)
  /// A read-only open cannot make its temporary copy of a file of an earlier release.
  case cannotCopy(path: String, directory: String, errno: Int32)
  /// `DatabaseOptions.pageSize` is not a power of two from 512 to 65,536.
  case pageSizeInvalid(Int)
  /// `DatabaseOptions.syncInterval` is not positive.
  case invalidSyncInterval(Duration)
  /// Another process or another `Database` in this process has the file open in a way that excludes this call.
  case inUse(path: String)
  /// The call would wait for an update that its own thread has open.
  case insideUpdate
  /// The caller is a forked child of the process that opened the database.
  case forked
  /// The path no longer names the open file. Close the database, and open it again.
  case replaced
  /// The file's contents were overwritten while it was shared.
  case overwritten(path: String)
  /// Another process has not finished opening or closing the shared file within 5 seconds.
  case openTimedOut(path: String)
  /// The file cannot be shared, because it is on a network or FUSE file system.
  case sharingUnsupported(path: String)
  /// A wait for another process's update or sync has reached its deadline. Only the C API sets one.
  case timedOut
  /// A read that must not wait for the disk needs a page that is not cached. Only the server makes such reads.
  case notInMemory
  /// The database was opened read-only.
  case readOnly
  /// Writes are disabled, because an earlier write or sync failed and left the state of the disk unknown.
  case latched(cause: String)
  /// The key is empty or too long. The entry is unchanged, and the update can continue.
  case keyLength(Int, maximum: Int)
  /// The value is too long. The entry is unchanged, and the update can continue.
  case valueLength(Int, maximum: Int)
  /// A scan's limit is negative.
  case invalidLimit(Int)
  /// An appended key is not greater than the last key of its tree.
  case unsorted
  /// The number of readers has reached `DatabaseOptions.readersMax`.
  case readersFull(maximum: Int)
  /// The number of trees has reached its limit.
  case treesFull(maximum: Int)
  /// A tree's name is empty, too long or reserved.
  case treeName(String)
  /// The new name for a tree is that of an existing one.
  case treeExists(String)
  /// The snapshot has no tree of that name.
  case noSuchTree(String)
  /// The tree is compressed, and this call cannot decode its values.
  case compressedTree(String)
  /// A write batch was used after its update ended.
  case batchClosed
  /// The database was closed.
  case closed
  /// There is not enough address space to map or grow the file. An update that throws this is rolled back.
  case reservation(bytes: UInt64, errno: Int32)
}

extension DatabaseError: CustomStringConvertible {
  /// A one-line message that describes the error.
  public var description: String {
    switch self {
    case .io(let operation, let errno, 0): "\(operation) failed: \(systemMessage(errno)) (errno \(errno))"
    case .io(let operation, let errno, let offset):
      "\(operation) failed at byte \(offset): \(systemMessage(errno)) (errno \(errno))"
    case .noSpace(let bytes):
      "no space left for \(bytes) bytes: free disk space, or, if the file has reached its maximum size, raise "
        + "`DatabaseOptions.reservation` or the address space limit (`ulimit -v`)"
    case .noSpaceToSync:
      "no space left to sync an update: free disk space, and the next sync saves it. Do not repeat it"
    case .outOfMemory(let bytes, let limit):
      "cannot allocate \(bytes) bytes within \(limit): raise that limit, or use smaller values and transactions"
    case .corrupt(let page, let reason): "page \(page) is corrupt: \(reason.rawValue)"
    case .undecodable(let tree):
      "the compressed tree \(tree.debugDescription) has a corrupt value or dictionary: restore a backup, or save the other "
        + "values with needletail db backup --skip-damaged"
    case .noValidMeta(let path, let detail): "\(path): no valid meta page: \(detail)"
    case .notADatabase(let path): "\(path) is not a Needletail database"
    case .unsupportedVersion(let found, let supported):
      "the file has format version \(found); this release supports up to version \(supported): upgrade Needletail"
    case .oldFormat(let path, let version):
      "\(path) has the old format version \(version): to convert it, open it once for writing, or run "
        + "needletail db compact OLD NEW"
    case .oldFileInUse(let path):
      "\(path) has an old format, and is in use by another process, probably of an earlier release: stop that process"
    case .cannotConvert(let path, let step, let errno):
      "\(path) has an old format, and its conversion cannot \(step): \(systemMessage(errno)). The file is unchanged. "
        + "Convert it to another path with needletail db compact OLD NEW"
    case .cannotCopy(let path, let directory, let errno):
      "\(path) has an old format, and cannot be copied to \(directory) for reading: \(systemMessage(errno)). Set TMPDIR "
        + "to another directory, or convert the file with needletail db compact OLD NEW"
    case .pageSizeInvalid(let size): "page size \(size) is not a power of two from 512 to 65536"
    case .invalidSyncInterval(let interval):
      "invalid `syncInterval` of \(interval): expected a positive duration, or nil. To sync every update, pass `.durable` "
        + "to `update`"
    case .inUse(let path): "\(path) is in use: it is already open. Close it, or use another path"
    case .insideUpdate: "this call would wait for an update that the same thread has open: make it after that update"
    case .forked: "the database was inherited through fork: open it again in this process"
    case .replaced: "the database file has been moved, replaced or deleted: close it and open it again"
    case .overwritten(let path):
      "cannot share \(path): its contents were overwritten while it was shared; close it in every process"
    case .openTimedOut(let path):
      "cannot share \(path): another process has been opening or closing it for 5 seconds, and may be stopped; try again"
    case .sharingUnsupported(let path):
      "cannot share \(path): it is on a network or FUSE file system; move it to a local one, or open it unshared"
    case .timedOut: "another process has a write transaction open, or has not finished its sync"
    case .notInMemory: "a page is not in memory"
    case .readOnly: "the database was opened read-only: open it without `readOnly` to write"
    case .latched(let cause):
      "the database rejects writes until it is reopened, because a write or sync failed: \(cause)"
    case .keyLength(let length, let maximum): "invalid key length \(length): expected 1 to \(maximum) bytes"
    case .valueLength(let length, let maximum): "invalid value length \(length): expected at most \(maximum) bytes"
    case .invalidLimit(let limit): "invalid limit \(limit): expected 0 or more entries"
    case .unsorted: "cannot append a key that is not greater than the tree's last key: sort the input, or use `put`"
    case .readersFull(SharedMemory.slotsMax):
      "too many readers: a shared file admits \(SharedMemory.blocks) reader processes with "
        + "\(SharedMemory.slotsMax) readers in all; see needletail db readers"
    case .readersFull(let maximum):
      "too many readers (the limit is \(maximum)): release unused readers, or raise `DatabaseOptions.readersMax`"
    case .treesFull(let maximum): "too many trees (the limit is \(maximum))"
    case .treeExists(let name): "a tree named \(name.debugDescription) exists already: choose another name"
    case .treeName(let name) where CompressedName.isReserved(name):
      "invalid tree name \(name.debugDescription): names that end with the bytes 00 01 7A are reserved for compressed trees"
    case .treeName(let name):
      "invalid tree name length \(name.utf8.count): expected 1 to \(treeNameMax) bytes"
        + (isTreeName(name) ? ", or 3 fewer for a compressed tree" : "")
    case .compressedTree(let name):
      "the tree \(name.debugDescription) is compressed, so its values are not views of the file: use it as a `Table`, or "
        + "make a plain copy with needletail db compact --decompress"
    case .noSuchTree(let name): "there is no tree named \"\(name)\""
    case .batchClosed: "the write batch was used outside its write call"
    case .closed: "the database is closed"
    case .reservation(let bytes, let errno):
      "cannot reserve \(bytes) bytes of address space: \(systemMessage(errno)); raise the limit (ulimit -v)"
    }
  }
}
