// The locks that one process holds on a file: a `flock`, and locks on single bytes. A forked child neither keeps them
// nor releases them.
//
// The kernel ties both kinds to the open file description. A forked child shares that description through its descriptors
// and its mappings, and a mapping cannot be dropped while the child may read it. So the lock has a descriptor of its own,
// which is never mapped, and a fork handler closes that descriptor in the child. The child gets a spare instead, through
// which it can lock the same file (`InheritedFiles`).

import CNeedletail
import Glibc
import NeedletailSystem

/// Held until `release`. Unchecked Sendable: `mutex` guards all mutable state.
package final class FileLock: @unchecked Sendable {
  enum Mode {
    case shared, exclusive
  }

  enum Failure: Error {
    /// Another descriptor holds a conflicting lock.
    case busy
    case system(operation: String, errno: Int32)

    var code: Int32 { if case .system(_, let code) = self { code } else { EAGAIN } }

    /// Whether the file system has no such locks.
    var isUnsupported: Bool {
      // 524 is the kernel's own ENOTSUPP, which some file systems let escape.
      [ENOSYS, ENOLCK, ENOTSUP, EINVAL, 524].contains(code)
    }
  }

  /// -1 after `release`, and in a forked child.
  private var descriptor: Int32
  /// Only in a forked child; otherwise -1.
  private var spare: Int32 = -1
  private let owner = getpid()
  /// See `protect`.
  private var mapping: UnsafeMutableRawBufferPointer?
  // All locks form an intrusive list instead of a Swift collection. The fork handler in the child must not allocate or
  // instantiate generic metadata, because another thread of the parent may have held the runtime's locks.
  private var next: FileLock?
  private unowned(unsafe) var previous: FileLock?
  nonisolated(unsafe) private static var first: FileLock?

  /// Also held across every fork, so that the child inherits no lock descriptor that is missing from the list.
  private static let mutex = PlainMutex()
  private static let handlerStatus: Int32 = {
    // Initializes the mutex now: a handler must not wait for a lazy initializer.
    mutex.lock()
    mutex.unlock()
    return nt_at_fork({ FileLock.mutex.lock() }, { FileLock.mutex.unlock() }, { FileLock.closeInherited() })
  }()

  private init(descriptor: Int32) { self.descriptor = descriptor }

  /// Takes or converts the `flock`. After a failed conversion, none is held.
  func takeFlock(_ mode: Mode, patience_ms: Int = 0) throws(Failure) {
    try attempt("flock", patience_ms) {
      flock($0, (mode == .shared ? LOCK_SH : LOCK_EX) | LOCK_NB) == 0 ? 0 : errno
    }
  }

  func lock(byte: UInt64, _ mode: Mode, patience_ms: Int = 0) throws(Failure) {
    try attempt("lock", patience_ms) { -nt_lock_bytes($0, mode == .shared ? F_RDLCK : F_WRLCK, Int64(byte), 1) }
  }

  func unlock(byte: UInt64) { _ = withDescriptor { nt_lock_bytes($0, F_UNLCK, Int64(byte), 1) } }

  /// Whether another descriptor's lock on one of `bytes` would prevent a lock in `mode`.
  func isLocked(_ bytes: Range<UInt64>, against mode: Mode = .exclusive) -> Bool {
    let (start, count) = (Int64(bytes.lowerBound), Int64(bytes.upperBound - bytes.lowerBound))
    return count > 0
      && withDescriptor { nt_bytes_are_locked($0, mode == .shared ? F_RDLCK : F_WRLCK, start, count) != 0 }
  }

  /// `call` returns an error number, or 0. It polls, because the kernel has no timed wait for these locks.
  private func attempt(_ operation: String, _ patience_ms: Int, _ call: (Int32) -> Int32) throws(Failure) {
    let end_ns = monotonicNanoseconds() + UInt64(patience_ms) * 1_000_000
    while true {
      let code = withDescriptor(call)
      if code == 0 { return }
      guard code == EAGAIN else { throw .system(operation: operation, errno: code) }
      guard monotonicNanoseconds() < end_ns else { throw .busy }
      usleep(500)
    }
  }

  /// After `release` the descriptor is -1, and calls fail.
  private func withDescriptor<R>(_ body: (Int32) -> R) -> R {
    Self.mutex.lock()
    defer { Self.mutex.unlock() }
    return body(descriptor)
  }

  /// Whether `other` is a descriptor of the locked file.
  func covers(_ other: Int32) -> Bool { covers { fstat(other, &$0) } }

  /// Whether `path` still names the locked file.
  func covers(path: String) -> Bool { covers { stat(path, &$0) } }

  private func covers(_ describe: (inout stat) -> Int32) -> Bool {
    var (locked, other) = (stat(), stat())
    guard fstat(descriptor, &locked) == 0, describe(&other) == 0 else { return false }
    return locked.st_dev == other.st_dev && locked.st_ino == other.st_ino
  }

  /// Up to `count` bytes from the start of the file.
  func read(count: Int) -> [UInt8] {
    var bytes = [UInt8](repeating: 0, count: count)
    let length = nt_pread(descriptor, &bytes, count, 0)
    return Array(bytes.prefix(max(0, length)))
  }

  /// Nil if the file is shorter.
  func read(words count: Int, at offset: UInt64) -> [UInt64]? {
    var words = [UInt64](repeating: 0, count: count)
    return count == 0 || withDescriptor({ nt_pread($0, &words, 8 * count, Int64(offset)) }) == 8 * count ? words : nil
  }

  func write(words: [UInt64], at offset: UInt64) -> Bool {
    words.isEmpty || withDescriptor { nt_pwrite($0, words, 8 * words.count, Int64(offset)) } == 8 * words.count
  }

  /// Valid until `release`, and not in a forked child. It must not be mapped or closed.
  var borrowedDescriptor: Int32 { withDescriptor { $0 } }

  /// Negative after an error.
  var fileSize: Int { Int(withDescriptor { nt_file_size($0) }) }

  /// Returns an error number, or 0.
  func allocate(_ bytes: Range<Int>) -> Int32 {
    var code = EINTR
    while code == EINTR { code = withDescriptor { posix_fallocate($0, off_t(bytes.lowerBound), off_t(bytes.count)) } }
    return code
  }

  /// `mapping` is shared memory that only the holder of these locks may write. When they are released, and in a forked
  /// child, private zeros replace it.
  func protect(_ mapping: UnsafeMutableRawBufferPointer?) { withDescriptor { _ in self.mapping = mapping } }

  private func isolateMapping() {
    guard let mapping = mapping.take() else { return }
    let flags = MAP_PRIVATE | MAP_ANONYMOUS | MAP_NORESERVE | MAP_FIXED
    mmap(mapping.baseAddress, mapping.count, PROT_READ | PROT_WRITE, flags, -1, 0)
  }

  /// Idempotent. In a forked child it leaves the parent's lock in place.
  func release() {
    Self.mutex.lock()
    defer { Self.mutex.unlock() }
    isolateMapping()
    if descriptor >= 0 {
      // Unlock explicitly, because a forked child keeps a copy of the descriptor until it runs its handler or `exec`.
      // Only the owner unlocks: a child that was created without fork handlers gets here too.
      if getpid() == owner {
        flock(descriptor, LOCK_UN)
        _ = nt_lock_bytes(descriptor, F_UNLCK, 0, 0)
      }
      close(descriptor)
      descriptor = -1
    }
    if nt_is_spare(spare) != 0 { close(spare) }
    spare = -1
    if Self.first === self { Self.first = next }
    previous?.next = next
    next?.previous = previous
    (previous, next) = (nil, nil)
  }

  /// Opens the file without locking it. `access` has the flags of `open`. An exclusive byte lock needs `O_RDWR`, and so
  /// does an exclusive `flock` on NFS.
  static func open(_ path: String, access: Int32, mode: mode_t = 0) throws(Failure) -> FileLock {
    // O_NONBLOCK: opening a FIFO would otherwise block every fork of the process.
    try register { NeedletailBackend.open(path, access | O_CLOEXEC | O_NONBLOCK, mode) }
  }

  var hasSpare: Bool { withDescriptor { _ in nt_is_spare(spare) != 0 } }

  /// In a forked child, opens the parent's file without locking it. The results share their locks, so only one may exist
  /// at a time.
  func openSpare() throws(Failure) -> FileLock { try Self.register { fcntl(spare, F_DUPFD_CLOEXEC, 0) } }

  private static func register(_ open: () -> Int32) throws(Failure) -> FileLock {
    guard handlerStatus == 0 else { throw .system(operation: "pthread_atfork", errno: handlerStatus) }
    mutex.lock()
    defer { mutex.unlock() }
    let descriptor = open()
    guard descriptor >= 0 else { throw .system(operation: "open", errno: errno) }
    let lock = FileLock(descriptor: descriptor)
    lock.next = first
    first?.previous = lock
    first = lock
    return lock
  }

  /// Runs in a forked child, with the mutex that the parent locked for the fork.
  private static func closeInherited() {
    var current = first
    while let lock = current {
      // Open the spare now, because the child may change its user before it needs the file.
      let inherited = nt_is_spare(lock.spare) != 0 ? lock.spare : lock.descriptor
      lock.spare = inherited < 0 ? -1 : nt_exchange_for_spare(inherited)
      // The child may reuse the descriptor number before it closes the inherited database.
      lock.descriptor = -1
      lock.isolateMapping()
      current = lock.next
    }
    mutex.unlock()
  }
}

extension FileLock {
  /// The locks of an open that does not participate: a writer excludes all others, and a reader all writers.
  func lockUnshared(path: String, as mode: AccessMode, patience_ms: Int = 0) throws(DatabaseError) {
    do { try takeFlock(mode.isReadOnly ? .shared : .exclusive, patience_ms: patience_ms) } catch {
      // An immutable open proceeds on a file system without locks, because no writer can open the file there.
      guard mode == .immutable, error.isUnsupported else { throw DatabaseError(error, path: path) }
    }
    guard mode.isReadOnly else { return }
    // Excludes a shared writer. A file system without such locks has none.
    do { try lock(byte: 0, .shared) } catch { if case .busy = error { throw .inUse(path: path) } }
  }
}

extension DatabaseError {
  init(_ failure: FileLock.Failure, path: String) {
    switch failure {
    case .busy: self = .inUse(path: path)
    case .system(let operation, let code): self = .io(operation: "\(operation) \(path)", errno: code, offset: 0)
    }
  }
}
