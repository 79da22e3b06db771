// Limits the invalid tokens that a reactor verifies per second. Each costs a digest or a signature check, and any
// client can send them. They are counted per address, so that a flood affects only its sender.

struct InvalidTokenLimiter {
  /// Once the total exceeds this many addresses' allowances, each address gets one attempt per second.
  private static let allowancesMax = 5
  private static let sourcesMax = 512

  private var counts: [UInt64: Int] = [:]
  private var total = 0
  private var second: UInt64 = 0

  /// Whether another unknown token from `source` may be verified. `allowance` is the limit of invalid tokens per
  /// address and second.
  mutating func admits(_ source: UInt64, allowance: Int, now_ns: UInt64) -> Bool {
    if second != now_ns / 1_000_000_000 { (counts, total, second) = ([:], 0, now_ns / 1_000_000_000) }
    guard let count = counts[source] else { return counts.count < InvalidTokenLimiter.sourcesMax }
    return count < allowance && total < allowance * InvalidTokenLimiter.allowancesMax
  }

  /// Records that the token just admitted was invalid.
  mutating func count(_ source: UInt64) {
    counts[source, default: 0] += 1
    total += 1
  }
}
