// The memory of scratch pages, in slabs that never move.
//
// The first slabs are small, so that a small database takes little. Later ones are mapped as huge pages. That saves a
// large batch most of its page faults and TLB misses, and unmapping returns the memory whatever the allocator's state.

import Glibc

/// Trivial. Its owner calls `free`.
struct ScratchMemory {
  private static var smallBytes: Int { 256 << 10 }
  static var hugeBytes: Int { 2 << 20 }

  private let pageSize: Int
  private let usesHugePages: Bool
  /// The address of each page.
  private(set) var table = UnsafeMutablePointer<UnsafeMutableRawPointer>.allocate(capacity: 1)
  private var tableCapacity = 1
  private(set) var count = 0

  init(pageSize: Int, usesHugePages: Bool) { (self.pageSize, self.usesHugePages) = (pageSize, usesHugePages) }

  mutating func free() {
    trim(toBytes: 0)
    table.deallocate()
  }

  var nextSlabBytes: Int { count * pageSize >= Self.hugeBytes ? Self.hugeBytes : Self.smallBytes }

  mutating func grow() throws(DatabaseError) {
    let isHuge = nextSlabBytes == Self.hugeBytes
    let slab = isHuge ? try mapSlab() : try Allocation.heap(Self.smallBytes, alignment: 4096)
    // The unused part of a page reaches the file, and must not contain what the application has freed.
    if !isHuge { memset(slab, 0, Self.smallBytes) }
    let pages = nextSlabBytes / pageSize
    if count + pages > tableCapacity {
      tableCapacity = 2 * (count + pages)
      let old = exchange(&table, with: .allocate(capacity: tableCapacity))
      table.initialize(from: old, count: count)
      old.deallocate()
    }
    for i in 0..<pages { table[count + i] = slab + i * pageSize }
    count += pages
  }

  @inline(__always) mutating func trim(toBytes bytes: Int) { while count * pageSize > bytes { freeLastSlab() } }

  private mutating func freeLastSlab() {
    let isHuge = count * pageSize > Self.hugeBytes
    count -= (isHuge ? Self.hugeBytes : Self.smallBytes) / pageSize
    if isHuge { munmap(table[count], Self.hugeBytes) } else { table[count].deallocate() }
  }

  private func mapSlab() throws(DatabaseError) -> UnsafeMutableRawPointer {
    let size = Self.hugeBytes
    let wide = try Allocation.map(2 * size)
    // Take the higher aligned part, so that the kernel can merge it with the previous slab's mapping.
    let slab = wide + (size - Int(bitPattern: wide) & (size - 1))
    munmap(wide, slab - wide)
    if slab < wide + size { munmap(slab + size, wide + size - slab) }
    if usesHugePages { madvise(slab, size, MADV_HUGEPAGE) }
    return slab
  }
}
