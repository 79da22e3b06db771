// The pool that saves a public cursor the allocation of the memory in which it assembles keys.

import Glibc

/// The idle key buffers of one reader's cursors and scans. A trivial handle, for one thread at a time.
struct KeyPool {
  struct State {
    /// An idle buffer begins with the address of the next one.
    var first: UnsafeMutableRawPointer?
    var idle = 0
    var lent = 0
    /// The reader has let go of the pool, which its last cursor frees.
    var isAbandoned = false
  }

  static var idleMax: Int { 16 }

  let state: UnsafeMutablePointer<State>

  init() {
    state = .allocateCacheLines()
    state.initialize(to: State())
  }

  /// Lends a key buffer. All calls must pass the same size.
  func take(bytes: Int) -> UnsafeMutableRawPointer {
    state.pointee.lent &+= 1
    return takeIdle() ?? malloc(bytes).unsafelyUnwrapped
  }

  /// Takes back the result of `take`.
  func keep(_ buffer: UnsafeMutableRawPointer) {
    state.pointee.lent &-= 1
    if state.pointee.idle < Self.idleMax {
      buffer.storeBytes(of: state.pointee.first, as: UnsafeMutableRawPointer?.self)
      state.pointee.first = buffer
      state.pointee.idle &+= 1
    } else {
      free(buffer)
    }
    if _slowPath(state.pointee.isAbandoned) { abandon() }
  }

  /// A variable of an outer scope can hold an unusable cursor for longer than the transaction, or even the reader.
  @inline(__always) mutating func endTransaction() {
    if _slowPath(state.pointee.lent > 0) { self = replacement() }
  }

  /// Frees the pool, as soon as no cursor has one of its buffers. No transaction may be open.
  @inline(never) func abandon() {
    while let buffer = takeIdle() { free(buffer) }
    state.pointee.isAbandoned = true
    if state.pointee.lent == 0 { state.deallocate() }
  }

  @inline(never) private func replacement() -> KeyPool {
    abandon()
    return KeyPool()
  }

  private func takeIdle() -> UnsafeMutableRawPointer? {
    guard let buffer = state.pointee.first else { return nil }
    state.pointee.first = buffer.load(as: UnsafeMutableRawPointer?.self)
    state.pointee.idle &-= 1
    return buffer
  }
}
