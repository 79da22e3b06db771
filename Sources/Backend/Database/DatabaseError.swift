// The engine's errors. Invalid input and corrupt files cause one of these, never a trap.

import Glibc

/// The kind of corruption found in a page or a file.
public enum CorruptionReason: String, Sendable, Equatable {
  case pageOutOfFile = "page number beyond the end of the file"
  case identity = "page carries another page's number"
  case kind = "page is not of the expected type or level"
  case transaction = "page is newer than its parent"
  case bounds = "an offset or a length points outside the page"
  case checksum = "checksum does not match the contents"
  case order = "keys are not in strictly ascending order"
  case fences = "a key lies outside its page's fences"
  case prefix = "a page's prefix does not follow from its fences"
  case count = "a live-entry count is wrong"
  case sharedPage = "page is reachable twice"
  case freePage = "page is reachable and marked free"
  case leakedPage = "page is neither reachable nor free"
  case depth = "tree is deeper than any valid tree"
  case stale = "page is not the one written last: the disk lost a write"
}

/// An error thrown by a database operation.
public enum DatabaseError: Error, Sendable, Equatable {
  /// A system call failed. `offset` is the position in the file, if the call has one.
  ///
  /// The error is `ENOMEM` if the memory for a key, a value or an update's pages cannot be allocated. The database stays
  /// writable.
  ///
  /// It is `ESTALE` if the file has been replaced. A shared database also throws this with `EAGAIN` if another process does
  /// not finish opening or closing it, and with `ENOTSUP` on a network file system.
  case io(operation: String, errno: Int32, offset: UInt64)
  /// The file system is full, or the file has reached `DatabaseOptions.reservation`. Published data is intact, and
  /// updates that delete still work.
  case noSpace(bytes: UInt64)
  /// A page is corrupt. No wrong data was returned, and the rest of the database remains usable.
  case corrupt(page: UInt32, reason: CorruptionReason)
  /// The file has no usable meta page.
  case noValidMeta(path: String, detail: String)
  /// The file is not a Needletail database.
  case notADatabase(path: String)
  /// A newer release wrote the file.
  case unsupportedVersion(found: UInt32, supported: UInt32)
  /// `DatabaseOptions.pageSize` is not a power of two from 512 to 65,536.
  case pageSizeInvalid(Int)
  /// Another process or another `Database` in this process has the file open. Also thrown by a call that would deadlock
  /// inside an update, and by calls in a forked child of the process that opened the database.
  case inUse(path: String)
  /// Writes are disabled, because the database is read-only or because an earlier write or sync failed and left the
  /// state of the disk unknown.
  case latched(cause: String)
  /// The key is empty or too long. The entry is unchanged, and the update can continue.
  case keyLength(Int, maximum: Int)
  /// The value is too long. The entry is unchanged, and the update can continue.
  case valueLength(Int, maximum: Int)
  /// An appended key is not greater than the last key of its tree.
  case unsorted
  /// The number of readers has reached `DatabaseOptions.readersMax`.
  case readersFull(maximum: Int)
  /// The number of trees has reached its limit.
  case treesFull(maximum: Int)
  /// A tree's name is empty or too long, or the new name for a tree is that of an existing one.
  case treeName(String)
  /// The snapshot has no tree of that name.
  case noSuchTree(String)
  /// A write batch was used after its update ended.
  case batchClosed
  /// The database was closed.
  case closed
  /// There is not enough address space to map or grow the file. An update that throws this is rolled back.
  case reservation(bytes: UInt64, errno: Int32)
}

extension DatabaseError: CustomStringConvertible {
  static let readOnlyCause = "opened read-only"
  private static let sharingPrefix = "cannot share "

  /// A failure of sharing that no system call has reported.
  static func sharing(_ path: String, _ errno: Int32) -> DatabaseError {
    .io(operation: sharingPrefix + path, errno: errno, offset: 0)
  }

  private static var allocationPrefix: String { "cannot allocate " }

  static func outOfMemory(_ bytes: Int, limit: String) -> DatabaseError {
    .io(operation: "\(allocationPrefix)\(bytes) bytes within \(limit)", errno: ENOMEM, offset: 0)
  }

  /// Whether `Allocation` threw this. Unlike other `io` errors, it leaves the file in a known state.
  var isOutOfMemory: Bool {
    if case .io(let operation, ENOMEM, _) = self { operation.hasPrefix(Self.allocationPrefix) } else { false }
  }

  private static var intervalPrefix: String { "invalid `syncInterval` of " }

  static func invalidSyncInterval(_ interval: Duration) -> DatabaseError {
    .io(operation: "\(intervalPrefix)\(interval)", errno: EINVAL, offset: 0)
  }

  package static let replaced = sharing("the database", ESTALE)
  static let turnTimedOut = sharing("the database", ETIMEDOUT)

  /// A one-line message that describes the error.
  public var description: String {
    switch self {
    case Self.turnTimedOut: "another process has a write transaction open"
    case Self.replaced: "the database file has been moved, replaced or deleted: close it and open it again"
    case .io(let operation, ESTALE, _) where operation.hasPrefix(Self.sharingPrefix):
      "\(operation): its contents were overwritten while it was shared; close it in every process"
    case .io(let operation, EAGAIN, _) where operation.hasPrefix(Self.sharingPrefix):
      "\(operation): another process has been opening or closing it for 5 seconds, and may be stopped; try again"
    case .io(let operation, ENOTSUP, _) where operation.hasPrefix(Self.sharingPrefix):
      "\(operation): it is on a network or FUSE file system; move it to a local one, or open it unshared"
    case .io(let operation, EINVAL, _) where operation.hasPrefix(Self.intervalPrefix):
      "\(operation): expected a positive duration, or nil. To sync every update, pass `.durable` to `update`"
    case .io(let operation, _, _) where isOutOfMemory:
      "\(operation): raise that limit, or use smaller values and transactions"
    case .io(let operation, let errno, 0): "\(operation) failed: \(systemMessage(errno)) (errno \(errno))"
    case .io(let operation, let errno, let offset):
      "\(operation) failed at byte \(offset): \(systemMessage(errno)) (errno \(errno))"
    case .noSpace(let bytes):
      "no space left for \(bytes) bytes: free disk space, or, if the file has reached its maximum size, raise "
        + "`DatabaseOptions.reservation` or the address space limit (`ulimit -v`)"
    case .corrupt(let page, let reason): "page \(page) is corrupt: \(reason.rawValue)"
    case .noValidMeta(let path, let detail): "\(path): no valid meta page: \(detail)"
    case .notADatabase(let path): "\(path) is not a Needletail database"
    case .unsupportedVersion(let found, let supported):
      "the file has format version \(found); this release supports up to version \(supported): upgrade Needletail"
    case .pageSizeInvalid(let size): "page size \(size) is not a power of two from 512 to 65536"
    case .inUse(let path):
      "\(path) is in use: it is already open (close it, or use another path), this call was made inside an update, "
        + "or this process is a forked child of the one that opened it"
    case .latched(Self.readOnlyCause): "the database was opened read-only: open it without `readOnly` to write"
    case .latched(let cause):
      "the database rejects writes until it is reopened, because a write or sync failed: \(cause)"
    case .keyLength(let length, let maximum): "invalid key length \(length): expected 1 to \(maximum) bytes"
    case .valueLength(let length, let maximum): "invalid value length \(length): expected at most \(maximum) bytes"
    case .unsorted: "cannot append a key that is not greater than the tree's last key: sort the input, or use `put`"
    case .readersFull(SharedMemory.slotsMax):
      "too many readers: a shared file admits \(SharedMemory.blocks) reader processes with "
        + "\(SharedMemory.slotsMax) readers in all; see needletail db readers"
    case .readersFull(SharedMemory.baseSlots):
      "too many readers (the limit is \(SharedMemory.baseSlots)): release unused readers, raise "
        + "`DatabaseOptions.readersMax`, or upgrade a writer of release 0.3.0"
    case .readersFull(let maximum):
      "too many readers (the limit is \(maximum)): release unused readers, or raise `DatabaseOptions.readersMax`"
    case .treesFull(let maximum): "too many trees (the limit is \(maximum))"
    case .treeName(let name) where isTreeName(name):
      "a tree named \(name.debugDescription) exists already: choose another name"
    case .treeName(let name): "invalid tree name length \(name.utf8.count): expected 1 to \(treeNameMax) bytes"
    case .noSuchTree(let name): "there is no tree named \"\(name)\""
    case .batchClosed: "the write batch was used outside its write call"
    case .closed: "the database is closed"
    case .reservation(let bytes, let errno):
      "cannot reserve \(bytes) bytes of address space: \(systemMessage(errno)); raise the limit (ulimit -v)"
    }
  }
}
