// Read-ahead for single reads that follow the file's order, such as gets of ascending keys. It stands in for the
// kernel's, which is off while reads miss.

struct AdjacentMisses {
  /// A reader that has become warm misses a few pages before it notices.
  private static var gapMax: Int { 32 << 10 }
  private static var windows: ClosedRange<Int> { 16 << 10...512 << 10 }
  /// The misses of branches and leaves lie elsewhere.
  private static var straysMax: Int { 2 }

  /// The last adjacent miss, with its read-ahead.
  private var last = 0..<0
  private var (count, strays) = (0, 0)

  /// Returns the bytes to read ahead, from the fourth adjacent miss on.
  mutating func note(_ miss: Range<Int>) -> Range<Int>? {
    let isForward = miss.upperBound > last.upperBound
    let gap = isForward ? miss.lowerBound - last.upperBound : last.lowerBound - miss.upperBound
    guard count > 0, gap <= Self.gapMax, gap > -miss.count else {
      strays += 1
      if count < 2 || strays > Self.straysMax { (last, count, strays) = (miss, 1, 0) }
      return nil
    }
    (last, count, strays) = (miss, min(count + 1, 16), 0)
    guard count >= 4 else { return nil }
    let size = min(Self.windows.lowerBound << (count - 4), Self.windows.upperBound)
    last = isForward ? miss.lowerBound..<miss.upperBound + size : max(0, miss.lowerBound - size)..<miss.upperBound
    return isForward ? miss.upperBound..<last.upperBound : last.lowerBound..<miss.lowerBound
  }
}
