// The large output buffers of one reactor. Connections borrow them, so that consecutive large responses are built in
// the same memory, which is already mapped and still in the CPU cache. Buffers per connection would cause page faults
// and cache misses, and would fill the memory budget.

struct BufferPool {
  /// Smaller buffers are not worth keeping.
  static var bytesMin: Int { 16 << 10 }
  /// The limit for all buffers in the pool together. It fits the largest response that is built in one piece.
  static var bytesMax: Int { 8 << 20 }

  /// A stack: the buffer that was used last is the warmest.
  private var buffers = InlineArray<4, OutBuffer>(repeating: .fallible)
  private var count = 0
  private(set) var bytes = 0
  private var wasUsed = false

  /// Gives memory to a buffer that has none.
  mutating func lend(to buffer: inout OutBuffer) {
    wasUsed = true
    guard count > 0, buffer.isEmpty, buffer.capacity == 0, !buffer.isRejected else { return }
    count -= 1
    buffer = buffers[count]
    bytes -= buffer.capacity
  }

  /// Takes the memory of a buffer whose contents are no longer needed.
  mutating func takeBack(_ buffer: inout OutBuffer) {
    buffer.removeAll()
    wasUsed = true
    guard count < buffers.count, buffer.capacity >= Self.bytesMin, bytes + buffer.capacity <= Self.bytesMax else {
      return buffer.free()
    }
    buffers[count] = buffer
    count += 1
    bytes += buffer.capacity
    buffer = .fallible
  }

  /// Frees the buffers if the pool has not been used since the last call.
  mutating func trim() {
    if !wasUsed { free() }
    wasUsed = false
  }

  mutating func free() {
    for i in 0..<count { buffers[i].free() }
    (count, bytes) = (0, 0)
  }
}
