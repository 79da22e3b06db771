// How many dirty pages a batch may keep in memory, and how many it spills at a time.
//
// A batch starts with a small limit, which suffices for keys in order. Scattered edits return to pages that have been
// spilled, and each return verifies, copies and writes a page again. The limit then grows instead.
//
// Besides the dirty tree pages, the total must cover four parts: the tree pages and the values of a spill in flight, the
// values in memory, and bookkeeping.

/// All sizes are in pages.
struct SpillBudget {
  static var defaultBytes: Int { 200 << 20 }
  static var initialBytes: Int { 32 << 20 }
  static var bytesMin: Int { 1 << 20 }
  private static var partBytesMax: Int { 6 << 20 }

  private var total: Int
  private var part: Int
  private var limitMax: Int
  private(set) var limit: Int
  /// The pages that stay in memory beyond the limit, because the file had no space for them.
  private var unspilled = 0
  /// The pages that have become dirty again since the last spill or growth.
  private var returned = 0
  private(set) var hasSpilled = false

  /// `bytes`: the memory of a batch. Nil gives the default, or an eighth of the process's memory if that is less.
  init(bytes: Int?, pageSize: Int, memory: @autoclosure () -> UInt64 = MemoryLimit.forAllocation) {
    total = max(Self.bytesMin, bytes ?? min(Self.defaultBytes, Int(memory() / 8))) / pageSize
    part = min(total / 16, Self.partBytesMax / pageSize)
    // Bookkeeping takes some dozens of bytes for each page.
    limitMax = total - 3 * part - max(part, total / pageSize * 96)
    limit = min(limitMax, Self.initialBytes / pageSize)
  }

  /// A limit that never grows.
  init(dirtyBytes: Int, pageSize: Int) {
    limit = dirtyBytes / pageSize
    (limitMax, part, total) = (limit, min(limit / 2, Self.partBytesMax / pageSize), limit * 5 / 2)
  }

  /// Takes the sizes of another budget.
  mutating func resize(to other: SpillBudget) {
    (total, part, limitMax) = (other.total, other.part, other.limitMax)
    limit = min(max(limit, other.limit), limitMax)
  }

  @inline(__always) func isExceeded(treePages: Int, valuePages: Int) -> Bool {
    treePages &+ valuePages > limit &+ unspilled || valuePages > part &+ unspilled
  }

  @inline(__always) mutating func noteReturn() { returned &+= 1 }

  /// Doubles the limit if the returns amount to a 16th of a part. Waiting until most edits return would first
  /// write half of the tree in vain.
  mutating func grow(treePages: Int) -> Bool {
    guard limit < limitMax, treePages + part > limit, returned * 16 >= part else { return false }
    (limit, returned) = (min(limitMax, 2 * limit), 0)
    return true
  }

  /// How many of the tree pages to spill. Values are always spilled, because no edit changes one in place.
  func excess(treePages: Int) -> Int { max(0, treePages - (limit - part)) }

  /// Whether a spill is so large that its memory must be freed before the next edit.
  func mustAwait(treePages: Int, valuePages: Int) -> Bool { limit + max(part, treePages) + part + valuePages > total }

  mutating func noteSpill() { (hasSpilled, unspilled, returned) = (true, 0, 0) }

  /// Postpones the next attempt until more pages are dirty.
  mutating func noteFullDisk(pages: Int) { unspilled = pages }
}
