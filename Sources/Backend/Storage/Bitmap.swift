// A growable set of page numbers as a 64-ary tree of bits. Level 0 has a bit for each page, and a bit of level k is set
// if a word of level k−1 is nonzero. 100 GiB of 4 KiB pages take 3.3 MiB.

struct Bitmap {
  /// Level 0. It is stored separately from `summaries`, because most changes touch no other level.
  private(set) var bits: [UInt64] = []
  private var summaries: [[UInt64]] = []
  private(set) var count = 0

  init(count: Int = 0) { grow(to: count) }

  /// Grows to `newCount` bits. New bits are clear.
  mutating func grow(to newCount: Int) {
    guard newCount > count else { return }
    count = newCount
    var words = (newCount + 63) / 64
    bits += repeatElement(0, count: words - bits.count)
    var level = 0
    while words > 1 {
      words = (words + 63) / 64
      if level == summaries.count { summaries.append(Self.summary(of: summaries.last ?? bits)) }
      summaries[level] += repeatElement(0, count: words - summaries[level].count)
      level += 1
    }
  }

  private static func summary(of words: [UInt64]) -> [UInt64] {
    var bits = [UInt64](repeating: 0, count: (words.count + 63) / 64)
    for (i, word) in words.enumerated() where word != 0 { bits[i >> 6] |= 1 << UInt64(i & 63) }
    return bits
  }

  @inline(__always) func contains(_ bit: Int) -> Bool { bits[bit >> 6] >> UInt64(bit & 63) & 1 == 1 }

  @inline(__always) mutating func insert(_ bit: Int) {
    if Self.set(bit, in: &bits[bit >> 6]) { summarize(nonzeroWord: bit >> 6) }
  }

  @inline(__always) mutating func remove(_ bit: Int) {
    if Self.clear(bit, in: &bits[bit >> 6]) { summarize(zeroWord: bit >> 6) }
  }

  /// Inserts the bits of `mask` into the word at `index`.
  mutating func insert(_ mask: UInt64, word index: Int) {
    if bits[index] == 0, mask != 0 { summarize(nonzeroWord: index) }
    bits[index] |= mask
  }

  /// True if the word was zero.
  private static func set(_ bit: Int, in word: inout UInt64) -> Bool {
    defer { word |= 1 << UInt64(bit & 63) }
    return word == 0
  }

  /// True if the word is zero now.
  private static func clear(_ bit: Int, in word: inout UInt64) -> Bool {
    word &= ~(1 << UInt64(bit & 63))
    return word == 0
  }

  private mutating func summarize(nonzeroWord index: Int) {
    var bit = index
    for level in summaries.indices {
      guard Self.set(bit, in: &summaries[level][bit >> 6]) else { return }
      bit >>= 6
    }
  }

  private mutating func summarize(zeroWord index: Int) {
    var bit = index
    for level in summaries.indices {
      guard Self.clear(bit, in: &summaries[level][bit >> 6]) else { return }
      bit >>= 6
    }
  }

  /// Nil beyond the end of the level.
  @inline(__always) private func word(_ index: Int, level: Int) -> UInt64? {
    if level == 0 { return index < bits.count ? bits[index] : nil }
    return level <= summaries.count && index < summaries[level - 1].count ? summaries[level - 1][index] : nil
  }

  /// Smallest member ≥ `start`. O(log64 n).
  func first(from start: Int) -> Int? {
    var level = 0
    var position = start
    // Ascend until a word has a member at or after the position.
    while true {
      let index = position >> 6
      guard let whole = word(index, level: level) else { return nil }
      let word = whole & (~0 << UInt64(position & 63))
      if word != 0 {
        position = index << 6 | word.trailingZeroBitCount
        break
      }
      level += 1
      position = index + 1
    }
    // Descend along the first set bits.
    while level > 0 {
      level -= 1
      position = position << 6 | (word(position, level: level) ?? 0).trailingZeroBitCount
    }
    return position
  }

  /// Length of the run of members that begins at `start`, at most `limit`.
  func runLength(from start: Int, limit: Int) -> Int {
    var position = start
    while position < count, position - start < limit {
      let ones = (~(bits[position >> 6] >> UInt64(position & 63))).trailingZeroBitCount
      position += min(ones, 64 - position & 63)
      if position & 63 != 0 || ones == 0 { break }
    }
    return min(position - start, limit)
  }

  /// The start of the first run of `length` members that lies in `range` and within one word.
  func firstShortRun(_ length: Int, in range: Range<Int>) -> Int? {
    for index in range.lowerBound >> 6..<(range.upperBound + 63) >> 6 {
      var starts = word(index) & UInt64.max << max(0, range.lowerBound - index << 6)
      for _ in 1..<length { starts &= starts >> 1 }
      let first = index << 6 + starts.trailingZeroBitCount
      if starts != 0, first + length <= range.upperBound { return first }
    }
    return nil
  }

  var members: Int { bits.reduce(0) { $0 + $1.nonzeroBitCount } }

  /// Bits [64·index, 64·index + 64), which are clear beyond `count`.
  func word(_ index: Int) -> UInt64 { index < bits.count ? bits[index] : 0 }
}
