// Recognizes a reader whose requests follow the file's order, in either direction.

struct Streak {
  /// Shorter requests begin no streak, and only `straysMax` of them in a row end one.
  private static var requestBytesMin: Int { 64 << 10 }
  private static var straysMax: Int { 16 }
  /// A streak counts once it has come as far as a mistake could waste, and has needed most of those bytes.
  private static var bytesMin: Int { WarmingPlan.regionBytes }
  /// A load in key order leaves other pages between the leaves, and fills some holes late.
  private static var gapMax: Int { WarmingPlan.regionBytes }

  private var last = 0..<0
  private var strays = 0
  /// Where the streak began, and how much it has requested.
  private var (start, bytes) = (0, 0)
  /// The regions of the last request, if they have been read whole.
  private var regions = 0..<0

  var isActive: Bool { !regions.isEmpty }

  /// Returns the regions to read instead of the request, or nil outside a streak. `direction` is 1 or -1.
  mutating func extend(by request: Range<Int>) -> (regions: Range<Int>, direction: Int)? {
    let gap = max(request.lowerBound - last.upperBound, last.lowerBound - request.upperBound)
    guard request.count >= Self.requestBytesMin || isActive && gap <= Self.gapMax else {
      strays += 1
      if strays > Self.straysMax { self = Streak() }
      return nil
    }
    strays = 0
    if bytes == 0 || gap > Self.gapMax { (start, bytes, regions) = (request.lowerBound, 0, 0..<0) }
    let (isForward, distance) = (request.lowerBound >= start, abs(request.lowerBound - start))
    defer { (last, bytes) = (request, bytes + request.count) }
    guard distance >= Self.bytesMin, 2 * bytes > distance else {
      regions = 0..<0
      return nil
    }
    let needed = request.lowerBound / WarmingPlan.regionBytes..<(request.upperBound - 1) / WarmingPlan.regionBytes + 1
    let known = exchange(&regions, with: needed)
    let first = known.contains(needed.lowerBound) ? known.upperBound : needed.lowerBound
    let new = first..<max(first, known.contains(needed.upperBound - 1) ? known.lowerBound : needed.upperBound)
    return (new, isForward ? 1 : -1)
  }
}
