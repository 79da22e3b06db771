// Finds the lowest run of free pages of a given length, without visiting the shorter runs before it.
//
// A binary tree covers the file in blocks of 512 pages. Each node has the longest free run below it and the free runs at
// both of its ends, from which runs across boundaries follow.
//
// The tree is lazy, because most allocations are of single pages and must not pay for it. It is built by the first search.
// Freeing marks a block for the next search. Allocating does nothing, so the tree may overstate what is free: a search
// checks its result against the bitmap, and on a miss corrects one block and starts again.

/// An index over a bitmap of free pages. Used by the writer only.
struct FreeRuns {
  /// The free runs of a range of pages.
  private struct Summary {
    var head = 0
    var tail = 0
    var longest = 0

    init() {}

    init(_ word: UInt64) {
      head = (~word).trailingZeroBitCount
      tail = (~word).leadingZeroBitCount
      longest = head
      var rest = word == .max ? 0 : word
      var length = 0
      while rest != 0 {
        rest &= rest >> 1
        length += 1
      }
      longest = max(longest, length)
    }

    /// Two adjacent ranges, of `lowPages` and `highPages` pages.
    init(_ low: Summary, _ lowPages: Int, _ high: Summary, _ highPages: Int) {
      head = low.head == lowPages ? lowPages + high.head : low.head
      tail = high.tail == highPages ? highPages + low.tail : high.tail
      longest = max(low.longest, high.longest, low.tail + high.head)
    }
  }

  private static var blockWords: Int { 8 }
  private static var blockPages: Int { 64 * blockWords }

  /// The number of leaves: a power of two, or 0 while there is no tree.
  private var blocks = 0
  /// The root is at 1, the children of `i` are at `2i` and `2i + 1`, and block `b` is at `blocks + b`.
  private var nodes: [Summary] = []
  /// Blocks in which pages were freed since the last search.
  private var stale = Bitmap()
  /// Nodes and bitmap words visited so far, by which tests bound the cost of a search.
  private(set) var steps = 0

  @inline(__always) mutating func noteFreed(_ first: Int, count: Int) {
    if blocks != 0 { markStale(first, count: count) }
  }

  /// The file has grown by `pages`.
  mutating func noteGrowth(_ pages: Range<Int>) {
    if pages.upperBound > blocks * Self.blockPages { blocks = 0 }
    noteFreed(pages.lowerBound, count: pages.count)
  }

  @inline(never) private mutating func markStale(_ first: Int, count: Int) {
    var block = first / Self.blockPages
    while block * Self.blockPages < first + count {
      if !stale.contains(block) { stale.insert(block) }
      block += 1
    }
  }

  /// The lowest page that starts `count` consecutive members of `free`. Amortised O(log pages).
  mutating func first(_ count: Int, in free: Bitmap) -> Int? {
    if blocks == 0 { build(free) }
    while let block = stale.first(from: 0) {
      stale.remove(block)
      refresh(block, free)
    }
    while nodes[1].longest >= count {
      if let page = search(count, free) { return page }
    }
    return nil
  }

  /// One descent. Returns nil after it has corrected a block that overstated its runs.
  private mutating func search(_ count: Int, _ free: Bitmap) -> Int? {
    var (node, start, pages) = (1, 0, blocks * Self.blockPages)
    while node < blocks {
      steps += 1
      pages /= 2
      node *= 2
      let low = nodes[node]
      if low.longest >= count { continue }
      start += pages
      node += 1
      guard low.tail + nodes[node].head >= count else { continue }
      let page = start - low.tail
      let length = free.runLength(from: page, limit: count)
      if length == count { return page }
      refresh((page + length) / Self.blockPages, free)
      return nil
    }
    if let page = scan(node - blocks, for: count, free) { return page }
    refresh(node - blocks, free)
    return nil
  }

  /// The lowest run of `count` pages within one block.
  private mutating func scan(_ block: Int, for count: Int, _ free: Bitmap) -> Int? {
    var tail = 0
    for index in block * Self.blockWords..<(block + 1) * Self.blockWords {
      steps += 1
      var word = free.word(index)
      let summary = Summary(word)
      if tail + summary.head >= count { return 64 * index - tail }
      if summary.longest >= count {
        for _ in 1..<count { word &= word >> 1 }
        return 64 * index + word.trailingZeroBitCount
      }
      tail = word == .max ? tail + 64 : summary.tail
    }
    return nil
  }

  private mutating func build(_ free: Bitmap) {
    blocks = 1
    while blocks * Self.blockPages < free.count { blocks *= 2 }
    nodes = [Summary](repeating: Summary(), count: 2 * blocks)
    stale = Bitmap(count: blocks)
    for block in 0..<blocks { summarize(block, free) }
    var (level, pages) = (blocks / 2, Self.blockPages)
    while level > 0 {
      for node in level..<2 * level { join(node, childPages: pages) }
      (level, pages) = (level / 2, 2 * pages)
    }
  }

  private mutating func refresh(_ block: Int, _ free: Bitmap) {
    summarize(block, free)
    var (node, pages) = ((blocks + block) / 2, Self.blockPages)
    while node > 0 {
      join(node, childPages: pages)
      (node, pages) = (node / 2, 2 * pages)
    }
  }

  private mutating func summarize(_ block: Int, _ free: Bitmap) {
    var summary = Summary()
    for i in 0..<Self.blockWords {
      summary = Summary(summary, 64 * i, Summary(free.word(block * Self.blockWords + i)), 64)
    }
    nodes[blocks + block] = summary
    steps += Self.blockWords
  }

  private mutating func join(_ node: Int, childPages: Int) {
    nodes[node] = Summary(nodes[2 * node], childPages, nodes[2 * node + 1], childPages)
    steps += 1
  }
}
