// How many wrong tokens a reactor looks at in a second. Each costs a digest or a signature check, and anybody can send them.
// They are counted by address, so that whoever sends many is refused alone.

struct WrongTokens {
  /// Beyond so many addresses' allowances together, an address gets one try a second.
  private static let allowancesMax = 5
  private static let sourcesMax = 512

  private var counts: [UInt64: Int] = [:]
  private var total = 0
  private var second: UInt64 = 0

  /// Whether another unknown token from `source` is looked at. `allowance`: wrong ones of one address in a second.
  mutating func admits(_ source: UInt64, allowance: Int, now_ns: UInt64) -> Bool {
    if second != now_ns / 1_000_000_000 { (counts, total, second) = ([:], 0, now_ns / 1_000_000_000) }
    guard let count = counts[source] else { return counts.count < WrongTokens.sourcesMax }
    return count < allowance && total < allowance * WrongTokens.allowancesMax
  }

  /// The token that was admitted last was wrong.
  mutating func count(_ source: UInt64) {
    counts[source, default: 0] += 1
    total += 1
  }
}
