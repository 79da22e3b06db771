// The memory in which a cursor assembles keys, and the pool that keeps it for the views of a transaction.
//
// On a path that never returns, Swift 6.3 destroys a variable while a view from one of its mutating methods is still in
// use. So a public cursor frees nothing. Its reader does that, once the transaction has ended.

import Glibc

/// A trivial handle for a cursor's copy of a long key.
struct LongKeyBuffer {
  struct Header {
    let capacity: Int
    /// The smaller buffer that this one has replaced. An earlier cursor's view may point into it.
    let outgrown: UnsafeMutablePointer<Header>?
  }

  private(set) var header: UnsafeMutablePointer<Header>?

  /// Returns room for a key, in place of the previous one. It frees nothing.
  mutating func room(bytes: Int) throws(DatabaseError) -> UnsafeMutableRawBufferPointer {
    if let header, bytes <= header.pointee.capacity { return .init(start: header + 1, count: bytes) }
    // Doubling keeps the sum of the outgrown buffers below the new one's size.
    let capacity = max(bytes, 2 * (header?.pointee.capacity ?? 0))
    let larger = try Allocation.heap(MemoryLayout<Header>.stride + capacity)
      .initializeMemory(as: Header.self, to: Header(capacity: capacity, outgrown: header))
    header = larger
    return .init(start: larger + 1, count: bytes)
  }

  @inline(__always) mutating func free() {
    while let last = header {
      header = last.pointee.outgrown
      Glibc.free(last)
    }
  }
}

/// The key buffers of one reader's cursors and scans. A trivial handle, for one thread at a time.
struct KeyPool {
  /// Precedes each buffer, and is in use while the buffer is idle.
  struct Header {
    var next: UnsafeMutablePointer<Header>?
    var long = LongKeyBuffer()
  }

  struct State {
    /// The idle buffers, oldest first.
    var first: UnsafeMutablePointer<Header>?
    var last: UnsafeMutablePointer<Header>?
    var idle = 0
    var lent = 0
    /// Whether the pool holds more than it should keep between transactions.
    var hasExcess = false
    /// The reader has let go of the pool, which its last cursor frees.
    var isAbandoned = false
  }

  /// The most recently ended cursors keep their keys unchanged, so that an error path can scan before it prints one.
  static var protectedCount: Int { 4 }
  /// How many buffers outlast a transaction. Until its end, only the number of simultaneous cursors bounds them.
  static var idleMax: Int { 16 }

  let state: UnsafeMutablePointer<State>

  init() {
    state = .allocateCacheLines()
    state.initialize(to: State())
  }

  /// Lends a key buffer, with the long one that belongs to it. All calls must pass the same size.
  func take(bytes: Int, long: inout LongKeyBuffer) -> UnsafeMutableRawPointer {
    state.pointee.lent &+= 1
    guard state.pointee.idle > Self.protectedCount, let header = takeOldest() else {
      return malloc(MemoryLayout<Header>.stride &+ bytes).unsafelyUnwrapped + MemoryLayout<Header>.stride
    }
    long = header.pointee.long
    return UnsafeMutableRawPointer(header + 1)
  }

  /// Takes back the result of `take`.
  func keep(_ buffer: UnsafeMutableRawPointer, long: LongKeyBuffer) {
    let header = (buffer - MemoryLayout<Header>.stride).initializeMemory(as: Header.self, to: Header(long: long))
    if state.pointee.idle == 0 { state.pointee.first = header } else { state.pointee.last?.pointee.next = header }
    state.pointee.last = header
    state.pointee.idle &+= 1
    state.pointee.lent &-= 1
    if state.pointee.idle > Self.idleMax || long.header != nil { state.pointee.hasExcess = true }
    if _slowPath(state.pointee.isAbandoned) { abandon() }
  }

  /// Frees what only the views of the ended transaction have needed.
  @inline(__always) mutating func endTransaction() {
    if _slowPath(state.pointee.lent > 0 || state.pointee.hasExcess) { self = trimmed() }
  }

  /// Frees the pool, as soon as no cursor has one of its buffers. No transaction may be open.
  @inline(never) func abandon() {
    freeIdle(keeping: 0)
    state.pointee.isAbandoned = true
    if state.pointee.lent == 0 { state.deallocate() }
  }

  @inline(never) private func trimmed() -> KeyPool {
    // A variable of an outer scope can hold an unusable cursor for longer than the transaction, or even the reader.
    guard state.pointee.lent == 0 else {
      abandon()
      return KeyPool()
    }
    freeIdle(keeping: Self.idleMax)
    state.pointee.hasExcess = false
    return self
  }

  /// Also frees all long keys.
  private func freeIdle(keeping count: Int) {
    var next = state.pointee.first
    while let header = next {
      header.pointee.long.free()
      next = header.pointee.next
    }
    while state.pointee.idle > count { free(takeOldest()) }
  }

  private func takeOldest() -> UnsafeMutablePointer<Header>? {
    guard let header = state.pointee.first else { return nil }
    state.pointee.first = header.pointee.next
    state.pointee.idle &-= 1
    return header
  }
}
