// A `flock` that belongs to one process: a forked child neither keeps it nor releases it.
//
// The kernel ties a `flock` to the open file description. A forked child shares that description through its descriptors
// and its mappings, and a mapping cannot be dropped while the child may read it. So the lock has a descriptor of its own,
// which is never mapped, and a fork handler closes that descriptor in the child.

import Glibc
import NeedletailThreads

/// Held until `release`. Unchecked Sendable: `mutex` guards all mutable state.
package final class FileLock: @unchecked Sendable {
  package enum Mode {
    case shared, exclusive
  }

  package enum Failure: Error {
    /// Another descriptor holds a conflicting lock.
    case busy
    case system(operation: String, errno: Int32)
  }

  /// -1 after `release`, and in a forked child.
  private var descriptor: Int32
  private let owner = getpid()
  // A list and not a collection: the child handler must not allocate or instantiate generic metadata, because another
  // thread of the parent may have held the runtime's locks.
  private var next: FileLock?
  private unowned(unsafe) var previous: FileLock?
  nonisolated(unsafe) private static var first: FileLock?

  /// Also held across every fork, so that the child inherits no lock descriptor that is missing from the list.
  private static let mutex = PlainMutex()
  private static let handlerStatus: Int32 = {
    // Initializes the mutex now: a handler must not wait for a lazy initializer.
    mutex.lock()
    mutex.unlock()
    return pthread_atfork({ FileLock.mutex.lock() }, { FileLock.mutex.unlock() }, { FileLock.closeInherited() })
  }()

  private init(descriptor: Int32) { self.descriptor = descriptor }

  /// Locks the existing file `path` without waiting. `access` is `O_RDONLY` or `O_RDWR`; NFS needs the latter for an
  /// exclusive lock.
  package static func acquire(_ path: String, _ mode: Mode, access: Int32) throws(Failure) -> FileLock {
    let lock = try open(path, access: access)
    guard flock(lock.descriptor, (mode == .shared ? LOCK_SH : LOCK_EX) | LOCK_NB) == 0 else {
      let code = errno
      lock.release()
      throw code == EWOULDBLOCK ? .busy : .system(operation: "flock", errno: code)
    }
    return lock
  }

  /// Whether `other` is a descriptor of the locked file.
  func covers(_ other: Int32) -> Bool {
    var (locked, opened) = (stat(), stat())
    guard fstat(descriptor, &locked) == 0, fstat(other, &opened) == 0 else { return false }
    return locked.st_dev == opened.st_dev && locked.st_ino == opened.st_ino
  }

  /// Idempotent. In a forked child it leaves the parent's lock in place.
  package func release() {
    Self.mutex.lock()
    defer { Self.mutex.unlock() }
    if descriptor >= 0 {
      // Closing is not enough: a child still has a copy until it runs its handler or `exec`. A child that was created
      // without fork handlers gets here too, and must not unlock.
      if getpid() == owner { flock(descriptor, LOCK_UN) }
      close(descriptor)
      descriptor = -1
    }
    if Self.first === self { Self.first = next }
    previous?.next = next
    next?.previous = previous
    (previous, next) = (nil, nil)
  }

  private static func open(_ path: String, access: Int32) throws(Failure) -> FileLock {
    guard handlerStatus == 0 else { throw .system(operation: "pthread_atfork", errno: handlerStatus) }
    mutex.lock()
    defer { mutex.unlock() }
    // O_NONBLOCK: opening a FIFO would otherwise block every fork of the process.
    let descriptor = Glibc.open(path, access | O_CLOEXEC | O_NONBLOCK)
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
      if lock.descriptor >= 0 { close(lock.descriptor) }
      // The child may reuse the number before it closes the inherited database.
      lock.descriptor = -1
      current = lock.next
    }
    mutex.unlock()
  }
}
