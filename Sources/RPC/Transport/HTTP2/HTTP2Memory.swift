// The allocator for nghttp2's HPACK decoder. The decoder allocates two small blocks for each literal field, and frees
// them when the field leaves the dynamic table. Free lists by size class recycle these blocks without malloc. Only the
// reactor's thread uses it.
import CNghttp2
import Glibc

struct HTTP2Memory {
  /// Size classes are multiples of 64 up to 960 bytes, which covers most fields.
  private static var step: Int { 64 }
  private static var lists: Int { 16 }
  /// The limit for all free lists together. It exceeds what the streams of several busy connections need.
  private static var keptMax: Int { 1 << 20 }

  /// Precedes each block. It has 16 bytes, so that blocks keep malloc's alignment.
  private struct Head {
    let room: Int
    /// The link in a free list.
    var next: UnsafeMutablePointer<Head>?
  }

  private let free: UnsafeMutablePointer<UnsafeMutablePointer<Head>?>
  private var keptBytes = 0
  /// The callbacks for nghttp2.
  let functions: UnsafeMutablePointer<nghttp2_mem>

  private init() {
    functions = .allocate(capacity: 1)
    free = .allocate(capacity: HTTP2Memory.lists)
    free.initialize(repeating: nil, count: HTTP2Memory.lists)
  }

  static func make() -> UnsafeMutablePointer<HTTP2Memory> {
    let made = UnsafeMutablePointer<HTTP2Memory>.allocate(capacity: 1)
    made.initialize(to: HTTP2Memory())
    made.pointee.functions.initialize(to: functions(made))
    return made
  }

  /// All sessions must be closed.
  static func destroy(_ memory: UnsafeMutablePointer<HTTP2Memory>) {
    for list in 0..<lists {
      while let head = memory.pointee.free[list] {
        memory.pointee.free[list] = head.pointee.next
        Glibc.free(head)
      }
    }
    memory.pointee.free.deallocate()
    memory.pointee.functions.deallocate()
    memory.deallocate()
  }

  mutating func allocate(_ size: Int) -> UnsafeMutableRawPointer? {
    guard size >= 0, size <= Int.max - 2 * HTTP2Memory.step else { return nil }
    let list = (size + HTTP2Memory.step - 1) / HTTP2Memory.step
    if list < HTTP2Memory.lists, let head = free[list] {
      free[list] = head.pointee.next
      keptBytes -= head.pointee.room
      return UnsafeMutableRawPointer(head + 1)
    }
    let room = list * HTTP2Memory.step
    guard let block = malloc(MemoryLayout<Head>.stride + room) else { return nil }
    let head = block.bindMemory(to: Head.self, capacity: 1)
    head.initialize(to: Head(room: room))
    return UnsafeMutableRawPointer(head + 1)
  }

  private static func head(_ block: UnsafeMutableRawPointer) -> UnsafeMutablePointer<Head> {
    block.assumingMemoryBound(to: Head.self) - 1
  }

  mutating func release(_ block: UnsafeMutableRawPointer) {
    let head = HTTP2Memory.head(block)
    let room = head.pointee.room
    let list = room / HTTP2Memory.step
    guard list < HTTP2Memory.lists, keptBytes + room <= HTTP2Memory.keptMax else { return Glibc.free(head) }
    head.pointee.next = free[list]
    free[list] = head
    keptBytes += room
  }

  mutating func resize(_ block: UnsafeMutableRawPointer, _ size: Int) -> UnsafeMutableRawPointer? {
    let room = HTTP2Memory.head(block).pointee.room
    if size <= room { return block }
    guard let larger = allocate(size) else { return nil }
    larger.copyMemory(from: block, byteCount: room)
    release(block)
    return larger
  }

  private static func functions(_ memory: UnsafeMutablePointer<HTTP2Memory>) -> nghttp2_mem {
    nghttp2_mem(
      mem_user_data: memory,
      malloc: { size, memory in HTTP2Memory.of(memory)?.pointee.allocate(size) },
      free: { block, memory in if let block { HTTP2Memory.of(memory)?.pointee.release(block) } },
      calloc: { count, size, memory in
        let (bytes, isTooLarge) = count.multipliedReportingOverflow(by: size)
        guard !isTooLarge, let block = HTTP2Memory.of(memory)?.pointee.allocate(bytes) else { return nil }
        return memset(block, 0, bytes)
      },
      realloc: { block, size, memory in
        guard let block else { return HTTP2Memory.of(memory)?.pointee.allocate(size) }
        return HTTP2Memory.of(memory)?.pointee.resize(block, size)
      })
  }

  private static func of(_ memory: UnsafeMutableRawPointer?) -> UnsafeMutablePointer<HTTP2Memory>? {
    memory?.assumingMemoryBound(to: HTTP2Memory.self)
  }
}
