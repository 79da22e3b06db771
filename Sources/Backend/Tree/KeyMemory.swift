// The memory in which a cursor assembles keys, and the pool that keeps it for the views of a transaction.
//
// On a path that never returns, Swift 6.3 destroys a variable while a view from one of its mutating methods is still in
// use. So a public cursor frees nothing. Its reader does that, once the transaction has ended.

import Glibc

/// A trivial handle for a cursor's key buffer, and for its copy of a long key. Both buffers follow a header.
struct KeyMemory {
  struct Header {
    /// Nil if the cursor owns the memory.
    let pool: KeyPool?
    var long: UnsafeMutablePointer<LongHeader>?
    var nextIdle: KeyMemory?
  }

  struct LongHeader {
    let capacity: Int
    /// The smaller buffer that this one has replaced. An earlier cursor's view may point into it.
    let outgrown: UnsafeMutablePointer<LongHeader>?
  }

  let header: UnsafeMutablePointer<Header>

  var buffer: UnsafeMutableRawPointer { UnsafeMutableRawPointer(header + 1) }

  init(buffer: UnsafeMutableRawPointer) { header = buffer.assumingMemoryBound(to: Header.self) - 1 }

  init(bytes: Int, pool: KeyPool? = nil) {
    header = malloc(MemoryLayout<Header>.stride &+ bytes).unsafelyUnwrapped.bindMemory(to: Header.self, capacity: 1)
    header.initialize(to: Header(pool: pool))
  }

  /// Returns room for a long key. It replaces the previous one.
  func longBuffer(bytes: Int) throws(DatabaseError) -> UnsafeMutableRawBufferPointer {
    if header.pointee.pool == nil { freeLong() }
    let outgrown = header.pointee.long
    if let outgrown, bytes <= outgrown.pointee.capacity { return .init(start: outgrown + 1, count: bytes) }
    // Doubling keeps the sum of the outgrown buffers below the new one's size.
    let capacity = max(bytes, 2 * (outgrown?.pointee.capacity ?? 0))
    let long = try Allocation.heap(MemoryLayout<LongHeader>.stride + capacity)
      .initializeMemory(as: LongHeader.self, to: LongHeader(capacity: capacity, outgrown: outgrown))
    header.pointee.long = long
    return .init(start: long + 1, count: bytes)
  }

  @inline(__always) func freeLong() {
    while let long = header.pointee.long {
      header.pointee.long = long.pointee.outgrown
      Glibc.free(long)
    }
  }

  /// Ends a cursor's use of the memory.
  func release() {
    if let pool = header.pointee.pool { pool.keep(self) } else { free() }
  }

  fileprivate func free() {
    freeLong()
    Glibc.free(header)
  }
}

/// The key memory of one reader's cursors and scans. A trivial handle, for one thread at a time.
struct KeyPool {
  struct State {
    /// The idle memory, oldest first.
    var first: KeyMemory?
    var last: KeyMemory?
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

  /// All calls must pass the same size.
  func take(bytes: Int) -> KeyMemory {
    state.pointee.lent &+= 1
    guard state.pointee.idle > Self.protectedCount, let memory = takeOldest() else {
      return KeyMemory(bytes: bytes, pool: self)
    }
    return memory
  }

  private func takeOldest() -> KeyMemory? {
    guard let memory = state.pointee.first else { return nil }
    state.pointee.first = memory.header.pointee.nextIdle.take()
    state.pointee.idle &-= 1
    return memory
  }

  fileprivate func keep(_ memory: KeyMemory) {
    if state.pointee.idle == 0 {
      state.pointee.first = memory
    } else {
      state.pointee.last?.header.pointee.nextIdle = memory
    }
    state.pointee.last = memory
    state.pointee.idle &+= 1
    state.pointee.lent &-= 1
    if state.pointee.idle > Self.idleMax || memory.header.pointee.long != nil { state.pointee.hasExcess = true }
    if _slowPath(state.pointee.isAbandoned) { abandon() }
  }

  /// Frees what only the views of the ended transaction have needed.
  @inline(__always) mutating func endTransaction() {
    if _slowPath(state.pointee.lent > 0 || state.pointee.hasExcess) { self = trimmed() }
  }

  @inline(never) private func trimmed() -> KeyPool {
    // A variable of an outer scope can hold an unusable cursor for longer than the transaction, or even the reader.
    guard state.pointee.lent == 0 else {
      abandon()
      return KeyPool()
    }
    while state.pointee.idle > Self.idleMax { takeOldest()?.free() }
    var next = state.pointee.first
    while let memory = next {
      memory.freeLong()
      next = memory.header.pointee.nextIdle
    }
    state.pointee.hasExcess = false
    return self
  }

  /// Frees the pool, as soon as no cursor has any of its memory. No transaction may be open.
  @inline(never) func abandon() {
    while let memory = takeOldest() { memory.free() }
    state.pointee.isAbandoned = true
    if state.pointee.lent == 0 { state.deallocate() }
  }
}
