// Chooses where to allocate: one region of the file at a time, the emptiest first.
//
// A checkpoint writes all that has changed since the previous one, which is fastest in a few long extents. So one
// region is filled before the next is begun. Regions written since the last checkpoint come first, because they must be
// written anyway. Allocating the lowest free page would scatter random overwrites across the file, which doubled the
// bytes written.
//
// *Lasting* pages, which later batches will not replace, get regions of their own. Among the others they would fill every
// region in time, and leave those only scattered holes, which are too few for stores (`DirtyFolios`).

/// The free page count of each region, and the regions being filled. Used by the writer only.
struct Regions {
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
  /// The region that lasting pages are filling. `next` avoids it.
  private(set) var lasting: Int?

  init(length: Int) { self.length = length }

  /// The region that the other pages are filling.
  var current: Int? { chosen.last }

  func freePages(in region: Int?) -> Int { region.map { Int(free[$0]) } ?? 0 }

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

  /// The next region to allocate from, below page `end` of a file with `pages` pages. Nil if none has a free page,
  /// except perhaps that of the lasting pages.
  mutating func next(before end: Int, of pages: Int) -> Range<Int>? {
    let count = count(before: end, of: pages)
    while true {
      while let region = chosen.last {
        if free[region] > 0, region < count, region != lasting {
          if !exchange(&isTouched[region], with: true) { touched.append(region) }
          return region * length..<(region + 1) * length
        }
        chosen.removeLast()
      }
      guard choose(0..<count) else { return nil }
    }
  }

  /// The same for lasting pages. They take the emptiest spare region, and without one the emptiest of all.
  mutating func nextLasting(before end: Int, of pages: Int) -> Range<Int>? {
    let all = 0..<count(before: end, of: pages)
    if freePages(in: lasting) == 0 || !all.contains(lasting ?? 0) {
      func rank(_ region: Int) -> Int { Int(free[region]) + (isSpare(region) ? length : 0) }
      // Of equal regions, `max` returns the first.
      lasting = all.lazy.filter { [free] in free[$0] > 0 }.max { rank($0) < rank($1) }
    }
    return lasting.map { $0 * length..<($0 + 1) * length }
  }

  /// The file's last region may be short. During a shrink, only whole regions below `end` count.
  private func count(before end: Int, of pages: Int) -> Int {
    end == pages ? free.count : min(end / length, free.count)
  }

  /// Whether the region is at least half free, and the other pages have not used it since the last checkpoint.
  private func isSpare(_ region: Int) -> Bool { 2 * Int(free[region]) >= length && !isTouched[region] }

  /// A few free pages do not justify writing a region, even a touched one.
  private func isWorthRefilling(_ region: Int) -> Bool { isTouched[region] && free[region] >= max(1, length / 16) }

  /// Whether `count` pages are free in regions that must be written anyway or are mostly free.
  func hasSpace(for count: Int) -> Bool {
    fits(count, in: nil) { isWorthRefilling($0) || !isTouched[$0] && free[$0] >= length * 7 / 10 }
  }

  /// Whether both kinds of pages fit without entering a region that is mostly full of older pages.
  @inline(__always) func canSeparate(lasting lastingCount: Int, others: Int) -> Bool {
    guard fits(lastingCount, in: lasting, and: isSpare) else { return false }
    // The lasting pages may take spare regions that the others could have used.
    let taken = lastingCount > freePages(in: lasting) ? lastingCount + length : 0
    return fits(others + taken, in: isChoiceOld ? nil : current) {
      $0 != lasting && (isWorthRefilling($0) || isSpare($0))
    }
  }

  @inline(__always) private func fits(_ count: Int, in first: Int?, and isUsable: (Int) -> Bool) -> Bool {
    var room = freePages(in: first)
    for region in free.indices {
      if room >= count { break }
      if region != first, isUsable(region) { room += Int(free[region]) }
    }
    return room >= count
  }

  /// Drops the filled regions, so that pages freed in them later do not make them current again.
  mutating func leaveFull() {
    while let region = chosen.last, free[region] == 0 { chosen.removeLast() }
  }

  /// Each scan of all regions selects many, which amortises its cost.
  private static let chosenMax = 256

  private mutating func choose(_ all: Range<Int>) -> Bool {
    isChoiceOld = false
    touched.sort()
    for region in touched where all.contains(region) && isWorthRefilling(region) && chosen.count < Self.chosenMax {
      if region != lasting { chosen.append(region) }
    }
    if chosen.isEmpty { chooseEmptiest(all) }
    // They are taken from the end, which gives ascending order.
    chosen.reverse()
    return !chosen.isEmpty
  }

  private mutating func chooseEmptiest(_ all: Range<Int>) {
    let most = all.reduce(0) { $1 == lasting ? $0 : max($0, free[$1]) }
    // Apart from lasting pages, the touched regions soon have free pages again, and refilling them saves writes. So this
    // takes only enough to pay for the scan.
    var wanted = lasting == nil ? Int.max : all.count
    for region in all where free[region] >= max(1, most - most / 8) && region != lasting {
      chosen.append(region)
      wanted -= Int(free[region])
      if wanted <= 0 || chosen.count == Self.chosenMax { break }
    }
  }
}
