// Memory whose size a caller chooses. Swift's allocations trap when they fail, so these are made here and throw.
//
// Collections still trap. Code that is about to grow large ones first calls `checkRoom`.

import Glibc
import Synchronization

package enum Allocation {
  /// Tests set this to n, so that the n-th allocation from then on fails.
  static let failsAfter = Atomic(0)

  /// The caller deallocates the result. With an alignment above 16, glibc cannot reuse freed memory of the same size.
  package static func heap(_ bytes: Int, alignment: Int = 16) throws(DatabaseError) -> UnsafeMutableRawPointer {
    var memory: UnsafeMutableRawPointer?
    guard !isMadeToFail(), posix_memalign(&memory, alignment, bytes) == 0, let memory else { throw failure(bytes) }
    return memory
  }

  /// Calls `body` with memory that is on the stack if it is small.
  @inline(__always) static func withTemporary<R>(
    _ bytes: Int, _ body: (UnsafeMutableRawBufferPointer) throws(DatabaseError) -> R
  ) throws(DatabaseError) -> R {
    if _fastPath(bytes <= 1024) { return try withUnsafeTemporaryAllocation(byteCount: bytes, alignment: 8, body) }
    let memory = try heap(bytes)
    defer { memory.deallocate() }
    return try body(UnsafeMutableRawBufferPointer(start: memory, count: bytes))
  }

  /// The caller unmaps the result.
  static func map(_ bytes: Int) throws(DatabaseError) -> UnsafeMutableRawPointer {
    guard !isMadeToFail(), let memory = map(bytes, PROT_READ | PROT_WRITE) else { throw failure(bytes) }
    return memory
  }

  /// Whether the process could allocate that much now. It takes two system calls, and touches no page.
  static func hasRoom(_ bytes: Int) -> Bool { canMap(bytes, PROT_READ | PROT_WRITE) }

  static func checkRoom(_ bytes: Int) throws(DatabaseError) {
    guard !isMadeToFail(), hasRoom(bytes) else { throw failure(bytes) }
  }

  /// Whether `ulimit -d` or `ulimit -v` is set. It is cheaper than `hasRoom`.
  static var isLimited: Bool { MemoryLimit.data != nil || FileMapping.addressSpaceLimit != nil }

  /// An optional thread's stack must not take the memory that is left for small allocations. glibc sizes it by `ulimit -s`.
  static var hasRoomForThread: Bool {
    var stack = rlimit()
    getrlimit(__rlimit_resource_t(RLIMIT_STACK.rawValue), &stack)
    return hasRoom((stack.rlim_cur > 1 << 32 ? 32 << 20 : Int(stack.rlim_cur)) + 4 * smallAllocations)
  }

  /// `checkRoom` for an array of that size, unless it is small.
  @inline(__always) static func checkRoom(forArrayOf bytes: Int) throws(DatabaseError) {
    if _slowPath(bytes >= 256 << 10) { try checkRoom(bytes + smallAllocations) }
  }

  /// A copy of a key or a value, which may be too large for the process's memory.
  static func array(of bytes: UnsafeRawBufferPointer) throws(DatabaseError) -> [UInt8] {
    try checkRoom(forArrayOf: bytes.count)
    return [UInt8](bytes)
  }

  /// Room for the allocations that cannot throw, including those that report an error.
  static var smallAllocations: Int { 1 << 20 }

  // MARK: Tables that grow in place

  /// Reserves addresses that read as zeros. Only writable memory counts toward `ulimit -d` and strict overcommit, and it
  /// counts in full despite `MAP_NORESERVE`. The caller unmaps the result.
  static func reserve(_ bytes: Int) throws(DatabaseError) -> UnsafeMutableRawPointer {
    guard let memory = map(bytes, PROT_READ) else { throw .reservation(bytes: UInt64(bytes), errno: errno) }
    return memory
  }

  /// Makes the first bytes of a reservation writable. Any thread may call this at any time.
  static func makeWritable(_ reservation: UnsafeMutableRawPointer, bytes: Int) throws(DatabaseError) {
    guard !isMadeToFail(), mprotect(reservation, bytes, PROT_READ | PROT_WRITE) == 0 else { throw failure(bytes) }
  }

  // MARK: Failures

  private static func map(_ bytes: Int, _ protection: Int32) -> UnsafeMutableRawPointer? {
    let memory = mmap(nil, bytes, protection, MAP_PRIVATE | MAP_ANONYMOUS | MAP_NORESERVE, -1, 0)
    return memory == MAP_FAILED ? nil : memory
  }

  private static func canMap(_ bytes: Int, _ protection: Int32) -> Bool {
    map(bytes, protection).map { munmap($0, bytes) } != nil
  }

  private static func isMadeToFail() -> Bool {
    failsAfter.load(ordering: .relaxed) > 0 && failsAfter.subtract(1, ordering: .relaxed).newValue == 0
  }

  /// Finds the limit that was reached. A mapping without access counts only toward `ulimit -v`.
  @inline(never) private static func failure(_ bytes: Int) -> DatabaseError {
    // The allocator asks the kernel for a little more than its caller needs.
    if FileMapping.addressSpaceLimit != nil, !canMap(bytes + smallAllocations, PROT_NONE) {
      return .outOfMemory(bytes: bytes, limit: "`ulimit -v`")
    }
    return .outOfMemory(bytes: bytes, limit: MemoryLimit.data == nil ? "the system's memory" : "`ulimit -d`")
  }
}

/// Memory for one long key or decoded value at a time. Trivial: its owner calls `free`.
package struct ScratchBuffer {
  private var memory: UnsafeMutableRawPointer?
  private var capacity = 0

  package init() {}

  /// Returns memory that replaces the previous result.
  @inline(__always) mutating func room(bytes: Int) throws(DatabaseError) -> UnsafeMutableRawBufferPointer {
    if _slowPath(bytes > capacity) { try grow(to: bytes) }
    return .init(start: memory, count: bytes)
  }

  @inline(never) private mutating func grow(to bytes: Int) throws(DatabaseError) {
    free()
    (memory, capacity) = (try Allocation.heap(bytes), bytes)
  }

  /// Frees the memory if it is too large to keep between transactions.
  @inline(__always) package mutating func trim() { if _slowPath(capacity > 1 << 20) { free() } }

  @inline(__always) package mutating func free() {
    guard let memory else { return }
    Glibc.free(memory)
    self = ScratchBuffer()
  }
}
