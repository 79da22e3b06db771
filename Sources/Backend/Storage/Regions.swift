// Chooses where to allocate: one region of the file at a time, the emptiest first.
//
// A checkpoint writes all that has changed since the previous one, which is fastest in a few long extents. So one
// region is filled before the next is begun. Regions written since the last checkpoint come first, because they must be
// written anyway. Allocating the lowest free page would scatter random overwrites across the file, which doubled the
// bytes written.

/// The free page count of each region, and the regions being filled. Used by the writer only.
struct Regions {
  /// The size of a large folio (see `FilePageStore`).
  private static let bytes = 2 << 20

  /// The pages in a region: a power of two.
  let length: Int
  private var free: [Int32] = []
  /// Whether pages were allocated in the region since the last checkpoint.
  private var isTouched: [Bool] = []
  private var touched: [Int] = []
  /// The regions to fill, from last to first.
  private var chosen: [Int] = []
  /// Whether they were chosen before the last checkpoint.
  private var isChoiceOld = false

  init(pageSize: Int) { length = max(1, Self.bytes / pageSize) }

  mutating func grow(toPages pages: Int) {
    while free.count * length < pages {
      free.append(0)
      isTouched.append(false)
    }
  }

  /// Counts the pages of `mask`, which is the word at `index` of a bitmap, as free.
  mutating func add(_ mask: UInt64, word index: Int) {
    var rest = mask
    while rest != 0 {
      let region = (index << 6 | rest.trailingZeroBitCount) &>> length.trailingZeroBitCount
      // With large pages, a word spans two regions. Shifting by 64 or more gives 0.
      let later = rest & UInt64.max << ((region + 1) * length - index << 6)
      free[region] += Int32((rest ^ later).nonzeroBitCount)
      rest = later
    }
  }

  mutating func add(_ page: Int, _ count: Int32) { free[page &>> length.trailingZeroBitCount] += count }

  /// A checkpoint has begun.
  mutating func forgetTouched() {
    while let region = touched.popLast() { isTouched[region] = false }
    isChoiceOld = true
  }

  /// Makes `next` choose again, unless it has done so since the last checkpoint.
  @inline(__always) mutating func forgetOldChoice() { if isChoiceOld { chosen.removeAll(keepingCapacity: true) } }

  /// The next region to allocate from, below page `end` of a file with `pages` pages. Nil if none has a free page.
  mutating func next(before end: Int, of pages: Int) -> Range<Int>? {
    // The file's last region may be short. During a shrink, only whole regions below `end` count.
    let count = end == pages ? free.count : end / length
    while true {
      while let region = chosen.last {
        if free[region] > 0, region < count {
          if !exchange(&isTouched[region], with: true) { touched.append(region) }
          return region * length..<(region + 1) * length
        }
        chosen.removeLast()
      }
      guard choose(0..<min(count, free.count)) else { return nil }
    }
  }

  /// Whether `count` pages are free in regions that must be written anyway or are mostly free.
  func hasSpace(for count: Int) -> Bool {
    var room = 0
    for region in free.indices where free[region] >= (isTouched[region] ? length / 16 : length * 7 / 10) {
      room += Int(free[region])
      if room >= count { return true }
    }
    return false
  }

  /// Drops the filled regions, so that pages freed in them later do not make them current again.
  mutating func leaveFull() {
    while let region = chosen.last, free[region] == 0 { chosen.removeLast() }
  }

  /// Each scan of all regions selects many, which amortises its cost.
  private static let chosenMax = 256

  private mutating func choose(_ all: Range<Int>) -> Bool {
    // A few free pages do not justify writing a region, even a touched one.
    let some = Int32(max(1, length / 16))
    isChoiceOld = false
    touched.sort()
    for region in touched where all.contains(region) && free[region] >= some && chosen.count < Self.chosenMax {
      chosen.append(region)
    }
    if chosen.isEmpty {
      let most = all.reduce(0) { max($0, free[$1]) }
      guard most > 0 else { return false }
      for region in all where free[region] >= max(1, most - most / 8) && chosen.count < Self.chosenMax {
        chosen.append(region)
      }
    }
    // They are taken from the end, which gives ascending order.
    chosen.reverse()
    return true
  }
}
