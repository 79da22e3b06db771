// Where free pages are taken: one region of the file after the other, the emptiest first.
//
// A checkpoint writes what has changed since the last one, and the disk likes that to be few long pieces. So pages fill one
// region before they begin the next. Regions that were written since the last checkpoint come first: they are to be
// written anyway. Taken lowest first, the pages of random overwrites lie all over the file: twice the bytes reached the
// disk.

/// How many free pages each region has, and which are being filled. Used by the writer only.
struct Regions {
  /// What the page cache holds in one piece, if it can (`FilePageStore`).
  private static let bytes = 2 << 20

  /// Pages of a region: a power of two.
  let length: Int
  private var free: [Int32] = []
  /// Whether pages of it were given out since the last checkpoint.
  private var isTouched: [Bool] = []
  /// To be filled one after the other, the last first.
  private var chosen: [Int] = []

  init(pageSize: Int) { length = max(1, Self.bytes / pageSize) }

  /// A free page that the file has grown by.
  mutating func extend(with page: Int) {
    while page &>> length.trailingZeroBitCount >= free.count {
      free.append(0)
      isTouched.append(false)
    }
    add(page, 1)
  }

  mutating func add(_ page: Int, _ count: Int32) { free[page &>> length.trailingZeroBitCount] += count }

  /// A checkpoint has begun.
  mutating func forgetTouched() {
    for region in isTouched.indices { isTouched[region] = false }
    chosen.removeAll(keepingCapacity: true)
  }

  /// The region to take pages from, of a file with so many pages, and before `end`; nil where none has any.
  mutating func next(before end: Int, of pages: Int) -> Range<Int>? {
    // The last one may be short.
    let count = end == pages ? free.count : end / length
    while true {
      while let region = chosen.last {
        if free[region] > 0, region < count {
          isTouched[region] = true
          return region * length..<(region + 1) * length
        }
        chosen.removeLast()
      }
      guard choose(0..<min(count, free.count)) else { return nil }
    }
  }

  /// Whether so many pages are free in regions that are written anyway, or are mostly free.
  func hasRoom(for count: Int) -> Bool {
    var room = 0
    for region in free.indices where free[region] >= (isTouched[region] ? length / 16 : length * 7 / 10) {
      room += Int(free[region])
      if room >= count { return true }
    }
    return false
  }

  /// What comes back to a region that was filled is no reason to go on with it.
  mutating func leaveFull() {
    while let region = chosen.last, free[region] == 0 { chosen.removeLast() }
  }

  /// Each look at all regions is for many of them, so that it costs little for a page.
  private static let chosenMax = 256

  private mutating func choose(_ all: Range<Int>) -> Bool {
    // A region with a few free pages is not worth to be written for them, touched or not.
    let some = Int32(max(1, length / 16))
    for region in all where isTouched[region] && free[region] >= some && chosen.count < Self.chosenMax {
      chosen.append(region)
    }
    if chosen.isEmpty {
      let most = all.reduce(0) { max($0, free[$1]) }
      guard most > 0 else { return false }
      for region in all where free[region] >= max(1, most - most / 8) && chosen.count < Self.chosenMax {
        chosen.append(region)
      }
    }
    // Ascending, as they are taken from the end.
    chosen.reverse()
    return true
  }
}
