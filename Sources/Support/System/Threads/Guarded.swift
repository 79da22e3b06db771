/// A value at a fixed address and the mutex that guards it. Not for the read path. Sendable: the value is accessed only
/// under the mutex.
@usableFromInline
package final class Guarded<Value>: @unchecked Sendable {
  @usableFromInline let mutex = PlainMutex()
  @usableFromInline let value: UnsafeMutablePointer<Value>

  package init(_ initial: sending Value) {
    value = .allocate(capacity: 1)
    value.initialize(to: initial)
  }

  deinit {
    value.deinitialize(count: 1)
    value.deallocate()
  }

  /// For fork handlers, which lock before the fork and unlock in both processes.
  package func lockForFork() { mutex.lock() }

  package func unlockAfterFork() { mutex.unlock() }

  /// Calls must not nest: the mutex is not recursive.
  @inlinable
  package func withLock<R>(_ body: (inout Value) throws -> R) rethrows -> R {
    mutex.lock()
    defer { mutex.unlock() }
    return try body(&value.pointee)
  }
}
