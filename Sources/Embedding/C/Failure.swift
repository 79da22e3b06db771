// swift-format-ignore-file: AllPublicDeclarationsHaveDocumentation
// Error codes, and each thread's last message.

import CNeedletailAPI
import Glibc
import NeedletailBackend
import NeedletailSystem

/// Why a call fails. The code is one of the header's.
struct Failure: Error {
  let code: Int
  let message: String
  private let systemCode: Int32?

  init(_ code: Int, _ message: String, systemCode: Int32? = nil) {
    (self.code, self.message, self.systemCode) = (code, message, systemCode)
  }

  static func invalid(_ message: String) -> Failure { Failure(NT_INVALID, message) }

  static let null = invalid("a required argument is NULL")
  static let forked = Failure(NT_FORKED, "the handle was inherited through fork: open the database again")
  static let ended = Failure(NT_CLOSED, "the transaction has ended")
  static let stopped = Failure(NT_IO, "the function `stop` has ended the call", systemCode: ECANCELED)
  static let localHandle = invalid("the handle is for local reads: use the functions that begin with nt_local")

  static func unknownFlags(_ flags: UInt32) -> Failure { invalid("invalid flags 0x\(String(flags, radix: 16))") }

  /// The engine's messages name Swift options, so some are replaced.
  init(_ error: DatabaseError) {
    // A wait for the turn times out routinely, and the first message instantiates types.
    Forks.delay()
    defer { Forks.allow() }
    switch error {
    case .io(_, let code, _):
      let known = [ENOENT: NT_NOT_FOUND, EEXIST: NT_EXISTS, ESTALE: NT_REPLACED, EAGAIN: NT_BUSY]
      self.init(known[code] ?? NT_IO, error, code)
    case .reservation(_, let code): self.init(NT_IO, error, code)
    case .replaced, .overwritten: self.init(NT_REPLACED, error, ESTALE)
    case .openTimedOut: self.init(NT_BUSY, error, EAGAIN)
    case .sharingUnsupported: self.init(NT_IO, error, ENOTSUP)
    case .timedOut: self.init(NT_IO, error, ETIMEDOUT)
    case .outOfMemory: self.init(NT_IO, error, ENOMEM)
    case .noSpaceToSync: self.init(NT_IO, error, ENOSPC)
    case .notInMemory: self.init(NT_IO, error, EIO)
    case .forked: self = .forked
    case .noSpace(let bytes):
      self.init(
        NT_NO_SPACE,
        "no space left for \(bytes) bytes: free disk space, end long read transactions, or raise max_bytes or `ulimit -v`"
      )
    case .treesFull: self.init(NT_NO_SPACE, error.description)
    case .corrupt, .undecodable, .noValidMeta, .notADatabase: self.init(NT_CORRUPT, error.description)
    case .unsupportedVersion, .oldFormat: self.init(NT_VERSION, error.description)
    case .cannotConvert(_, _, let code), .cannotCopy(_, _, let code):
      // Callers take ENOTSUP for a file that cannot be shared, and ENOENT for one that a writer has yet to create.
      let reported = code == ENOTSUP || code == ENOENT ? EIO : code
      self.init(code == ENOSPC || code == EDQUOT ? NT_NO_SPACE : NT_IO, error, reported)
    case .pageSizeInvalid, .keyLength, .valueLength, .treeName, .invalidSyncInterval, .invalidLimit:
      self.init(NT_INVALID, error.description)
    case .treeExists: self.init(NT_EXISTS, error.description)
    case .inUse, .oldFileInUse: self.init(NT_BUSY, error.description)
    case .insideUpdate: self.init(NT_BUSY, "this thread has an open write transaction: commit or abort it first")
    case .latched, .readOnly: self.init(NT_NOT_WRITABLE, error.description)
    case .unsorted: self.init(NT_EXISTS, "NT_APPEND needs a key that is greater than the tree's last key")
    case .readersFull(let maximum):
      self.init(
        NT_READERS_FULL,
        "too many read transactions (the limit is \(maximum)) or reader processes (3584)")
    case .compressedTree(let name):
      self.init(
        NT_INVALID,
        "the tree \(name.debugDescription) is compressed, so its values last for a shorter time: open it with NT_COMPRESSED, "
          + "or make a plain copy with needletail db compact --decompress")
    case .noSuchTree: self.init(NT_NOT_FOUND, error.description)
    case .batchClosed, .closed: self.init(NT_CLOSED, error.description)
    }
  }

  private init(_ code: Int, _ error: DatabaseError, _ systemCode: Int32) {
    self.init(code, error.description, systemCode: systemCode)
  }

  /// Makes this the thread's last error, and returns its code.
  @inline(never) func report() -> Int32 {
    if let key = messageKey {
      let old = pthread_getspecific(key)
      let new = strdup(message.systemBytes)
      free(pthread_setspecific(key, new) == 0 ? old : UnsafeMutableRawPointer(new))
    }
    if let systemCode { errno = systemCode }
    return Int32(code)
  }
}

/// Nil if the process has no key left; errors then have no message.
private let messageKey: pthread_key_t? = {
  var key = pthread_key_t()
  return pthread_key_create(&key) { free($0) } == 0 ? key : nil
}()

/// Runs the body of a C function, which returns a code or throws.
@inline(__always) func status(_ body: () throws(Failure) -> Int) -> Int32 {
  do { return Int32(truncatingIfNeeded: try body()) } catch { return error.report() }
}

/// Calls the engine, and converts its error.
@inline(__always) func engine<R: ~Copyable>(_ body: () throws(DatabaseError) -> R) throws(Failure) -> R {
  do { return try body() } catch { throw Failure(error) }
}

private func cString(_ text: StaticString) -> UnsafePointer<CChar> {
  UnsafeRawPointer(text.utf8Start).assumingMemoryBound(to: CChar.self)
}

@c @implementation public func nt_last_error() -> UnsafePointer<CChar>? {
  guard let key = messageKey, let message = pthread_getspecific(key) else { return cString("") }
  return UnsafePointer(message.assumingMemoryBound(to: CChar.self))
}

@c @implementation public func nt_strerror(_ code: Int32) -> UnsafePointer<CChar>? {
  switch Int(code) {
  case NT_OK: cString("success")
  case NT_NOT_FOUND: cString("not found")
  case NT_EXISTS: cString("key exists or is out of order")
  case NT_INVALID: cString("invalid argument")
  case NT_BUSY: cString("database is busy")
  case NT_NO_SPACE: cString("no space left")
  case NT_CORRUPT: cString("file is corrupt or is not a database")
  case NT_IO: cString("input/output error")
  case NT_VERSION: cString("not supported by this release")
  case NT_NOT_WRITABLE: cString("not writable")
  case NT_READERS_FULL: cString("too many read transactions")
  case NT_CLOSED: cString("transaction or database is closed")
  case NT_FORKED: cString("handle was inherited through fork")
  case NT_REPLACED: cString("database file was replaced")
  case NT_UNAVAILABLE: cString("no replica serves local reads")
  case NT_STALE: cString("store is stale")
  default: cString("unknown error code")
  }
}
