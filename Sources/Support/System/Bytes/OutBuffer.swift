// A growable raw byte buffer, in which all responses and requests are built before they are sent.
//
// It is a trivial struct over malloc'd memory, so connection records hold it without reference counting. Its owner must
// call `free()`. A copy of the struct is an alias, never a second owner.
//
// If an allocation fails, a `fallible` buffer keeps its contents and discards all further bytes, but still counts
// them. Writers therefore need no check at each step. The consumer checks `isRejected` once, and truncates to a position
// before the failure, which makes the buffer usable again. The discarded bytes are never read. Any other buffer
// terminates the process on allocation failure, as Swift's own allocations do.

import Glibc
import Synchronization

/// Bytes [0, count) are written, and [count, capacity) are free. Invariant: 0 ≤ count ≤ capacity, and `base` is nil
/// only if the capacity is 0.
///
/// After an allocation failure, `allocated` is -1 minus the number of bytes written before it, and `kept` points to
/// those bytes. `base` is set so that `base + end` is the scratch memory that is never read.
@usableFromInline
package struct OutBuffer {
  @usableFromInline var base: UnsafeMutableRawPointer?
  @usableFromInline var end: Int
  @usableFromInline var allocated: Int
  /// Nil unless the buffer is `fallible`. After a failed allocation, the memory with the bytes written before it.
  /// `untouched` if no allocation has failed, or if the buffer had no memory then.
  @usableFromInline var kept: UnsafeMutableRawPointer?

  /// An empty buffer that holds no memory yet.
  @inlinable package init() {
    base = nil
    end = 0
    allocated = 0
    kept = nil
  }

  /// An empty buffer that survives allocation failure. Its owner must check `isRejected`.
  @inlinable package static var fallible: OutBuffer {
    var buffer = OutBuffer()
    buffer.kept = untouched
    return buffer
  }

  @usableFromInline static var untouched: UnsafeMutableRawPointer? { UnsafeMutableRawPointer(bitPattern: 1) }

  /// An empty buffer with capacity for at least `capacity` bytes.
  package init(capacity: Int) {
    self.init()
    if capacity > 0 { grow(capacity) }
  }

  /// Bytes written.
  @inlinable package var count: Int { end }

  /// Bytes allocated.
  @inlinable package var capacity: Int { max(0, allocated) }

  /// Whether an allocation has failed, so that later appends were discarded. A `truncate` to the point of failure or
  /// before it clears this state.
  @inlinable @inline(__always)
  package var isRejected: Bool { allocated < 0 }

  /// The number of bytes written before the allocation failed.
  private var keptCount: Int { -1 - allocated }

  @inlinable package var isEmpty: Bool { end == 0 }

  /// The written bytes, valid until the next mutation. Empty after an allocation failure.
  @inlinable package var bytes: UnsafeRawBufferPointer {
    UnsafeRawBufferPointer(start: base, count: isRejected ? 0 : end)
  }

  /// The start of the memory, for patching written bytes. Nil before the first allocation and after a failed one.
  @inlinable package var start: UnsafeMutableRawPointer? { isRejected ? nil : base }

  /// Returns a pointer to at least `size` free bytes, valid until the next mutation. Then call `advance` with the
  /// number of bytes written. Amortized O(1), because the capacity doubles.
  @inlinable @inline(__always)
  package mutating func reserve(_ size: Int) -> UnsafeMutableRawPointer {
    assert(size >= 0)
    if _slowPath(base == nil || allocated &- end < size) { grow(size) }
    return base.unsafelyUnwrapped + end
  }

  /// Marks `size` reserved bytes as written.
  @inlinable @inline(__always)
  package mutating func advance(_ size: Int) {
    assert(size >= 0 && (isRejected || size <= allocated &- end))
    end = end &+ size
  }

  /// Copies `size` bytes to the end.
  @inlinable @inline(__always)
  package mutating func append(_ source: UnsafeRawPointer, _ size: Int) {
    if _slowPath(base == nil || allocated &- end < size), !makeRoom(size) { return }
    (base.unsafelyUnwrapped + end).copyMemory(from: source, byteCount: size)
    end = end &+ size
  }

  /// False if the allocation failed. The bytes are then counted but must not be written.
  @usableFromInline @inline(never)
  mutating func makeRoom(_ size: Int) -> Bool {
    if !isRejected { grow(size) }
    guard isRejected else { return true }
    end += size
    return false
  }

  /// Copies the bytes to the end.
  @inlinable @inline(__always)
  package mutating func append(_ source: UnsafeRawBufferPointer) {
    guard let start = source.baseAddress, source.count > 0 else { return }
    append(start, source.count)
  }

  @inlinable @inline(__always)
  package mutating func append(_ text: StaticString) { append(text.utf8Start, text.utf8CodeUnitCount) }

  /// Copies the text's UTF-8 to the end. A literal takes the overload above, which builds no `String`.
  @_disfavoredOverload package mutating func append(_ text: String) {
    var text = text
    text.withUTF8 { append(UnsafeRawBufferPointer($0)) }
  }

  @inlinable @inline(__always)
  package mutating func append(byte: UInt8) {
    reserve(1).storeBytes(of: byte, as: UInt8.self)
    end = end &+ 1
  }

  /// Discards the bytes from `count` on, and keeps the memory.
  @inlinable package mutating func truncate(to count: Int) {
    precondition(count >= 0 && count <= end, "truncate beyond the written bytes")
    if _slowPath(isRejected) { return recover(count) }
    end = count
  }

  @usableFromInline @inline(never)
  mutating func recover(_ count: Int) {
    guard count <= keptCount else {
      end = count
      return
    }
    let memory = kept == OutBuffer.untouched ? nil : kept
    // The old capacity is lost, but it was at least `keptCount`.
    allocated = memory == nil ? 0 : keptCount
    base = memory
    end = count
    kept = OutBuffer.untouched
  }

  /// Drops the first `size` bytes and moves the rest to the front. O(count - size).
  package mutating func removeFirst(_ size: Int) {
    precondition(size >= 0 && size <= end, "remove beyond the written bytes")
    if _slowPath(isRejected) { return truncate(to: end - size) }
    guard size > 0, let base else { return }
    memmove(base, base + size, end - size)
    end -= size
  }

  /// Removes `size` bytes at offset `at`, and moves the following bytes forward.
  package mutating func remove(_ size: Int, at: Int) {
    precondition(at >= 0 && size >= 0 && at + size <= end, "remove beyond the written bytes")
    if let start { memmove(start + at, start + at + size, end - at - size) }
    truncate(to: isRejected ? min(at, end - size) : end - size)
  }

  /// Discards all bytes, and keeps the memory.
  @inlinable package mutating func removeAll() { truncate(to: 0) }

  /// Frees the memory and leaves an empty buffer. Safe to call again.
  package mutating func free() {
    truncate(to: 0)
    if _slowPath(allocated >= 64 << 10) { OutBuffer.freedBytes.wrappingAdd(allocated, ordering: .relaxed) }
    Glibc.free(base)
    self = kept == nil ? OutBuffer() : .fallible
  }

  /// Sizes are bounded by the frame limit, so doubling cannot overflow.
  @usableFromInline @inline(never)
  mutating func grow(_ size: Int) {
    if isRejected { return losing(size) }
    let needed = end + size
    var wanted = max(allocated, 256)
    while wanted < needed { wanted *= 2 }
    let mayFail = kept != nil
    let limit = mayFail ? OutBuffer.allocationLimit.load(ordering: .relaxed) : .max
    // If the doubled size cannot be allocated, the exact size may still fit.
    for wanted in [wanted, needed] where wanted <= limit {
      guard let grown = realloc(base, wanted) else { continue }
      base = grown
      allocated = wanted
      return
    }
    guard mayFail else { fatalError("out of memory: \(wanted) bytes for a buffer") }
    if let base { kept = base }
    allocated = -1 - end
    losing(size)
  }

  /// The total bytes of large buffers that have been freed.
  package static let freedBytes = Atomic<Int>(0)

  // MARK: Allocation failure

  /// For tests: a `fallible` buffer's allocation fails beyond this size.
  package static let allocationLimit = Atomic<Int>(.max)

  /// The largest single reservation after a failure. That is one key-value pair, which the request limit bounds.
  private static let scratchSize = 16 << 20
  /// Scratch memory that any thread may write and none reads. It uses no physical memory until it is written.
  private nonisolated(unsafe) static let nowhere: UnsafeMutableRawPointer? = {
    let flags = MAP_PRIVATE | MAP_ANONYMOUS | MAP_NORESERVE
    let memory = mmap(nil, scratchSize, PROT_READ | PROT_WRITE, flags, -1, 0)
    return memory == MAP_FAILED ? nil : memory
  }()

  /// Maps the scratch memory while memory is still available. Call once before using `fallible` buffers.
  package static func prepareForAllocationFailure() { _ = nowhere }

  private mutating func losing(_ size: Int) {
    guard let nowhere = OutBuffer.nowhere, size <= OutBuffer.scratchSize else {
      fatalError("out of memory: \(size) bytes for a buffer")
    }
    base = nowhere - end
  }
}

extension [UInt8] {
  /// The bytes that `body` writes.
  package init<E>(building body: (inout OutBuffer) throws(E) -> Void) throws(E) {
    var out = OutBuffer()
    defer { out.free() }
    try body(&out)
    self.init(out.bytes)
  }
}

extension String {
  package init(building body: (inout OutBuffer) -> Void) { self.init(decoding: [UInt8](building: body), as: UTF8.self) }
}
