// Returns freed memory to the system after a load peak. The allocator would otherwise keep it.
import CNeedletail
import NeedletailTransport

package struct MemoryTrim {
  /// A trim blocks concurrent allocations, which a smaller amount does not justify.
  private static var leastBytes: Int { 32 << 20 }

  private var seenBytes = OutBuffer.freedBytes.load(ordering: .relaxed)
  private var keptBytes = 0

  package init() {}

  /// Call once a second. True if memory was returned.
  @discardableResult
  package mutating func look() -> Bool {
    let freed = OutBuffer.freedBytes.load(ordering: .relaxed)
    let news = freed - seenBytes
    seenBytes = freed
    keptBytes += news
    // While much is being freed, the load is still high and the memory will be reused soon.
    guard keptBytes >= MemoryTrim.leastBytes, news < MemoryTrim.leastBytes / 2 else { return false }
    keptBytes = 0
    nt_trim_memory()
    return true
  }
}
