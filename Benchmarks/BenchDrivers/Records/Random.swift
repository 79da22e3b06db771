// Seeded random choices, which are identical for all measured systems.
import Glibc

/// The finaliser of splitmix64.
@inline(__always)
package func mix64(_ input: UInt64) -> UInt64 {
  var z = input &+ 0x9E37_79B9_7F4A_7C15
  z = (z ^ (z &>> 30)) &* 0xBF58_476D_1CE4_E5B9
  z = (z ^ (z &>> 27)) &* 0x94D0_49BB_1331_11EB
  return z ^ (z &>> 31)
}

/// A hash that is the same in every run.
package func stableHash(_ text: String) -> UInt64 { text.utf8.reduce(7) { mix64($0 ^ UInt64($1)) } }

/// splitmix64 as a generator.
package struct Rng: RandomNumberGenerator {
  private var state: UInt64

  package init(seed: UInt64) { state = seed }

  @inline(__always)
  package mutating func next() -> UInt64 {
    let result = mix64(state)
    state = state &+ 0x9E37_79B9_7F4A_7C15
    return result
  }

  /// Uniform in 0 ..< bound: the high half of the product.
  @inline(__always)
  package mutating func below(_ bound: UInt64) -> UInt64 { next().multipliedFullWidth(by: bound).high }

  /// Uniform in 0 ..< 1.
  @inline(__always)
  package mutating func fraction() -> Double { Double(next() >> 11) * 0x1p-53 }
}

/// A bijection of 0 ..< count that mixes all bits. Each step is invertible modulo a power of two. The steps repeat
/// until the result is in range (cycle walking), which takes fewer than two rounds on average.
struct Permutation {
  let count: UInt64
  private let mask: UInt64
  private let shift: UInt64

  init(count: UInt64) {
    precondition(count > 0)
    self.count = count
    let bits = max(2, UInt64(64 - (count - 1).leadingZeroBitCount))
    mask = bits == 64 ? .max : (1 << bits) - 1
    shift = (bits + 1) / 2
  }

  func callAsFunction(_ index: UInt64) -> UInt64 {
    var x = index
    repeat {
      x = (x &* 0x9E37_79B9_7F4A_7C15) & mask
      x ^= x >> shift
      x = (x &* 0xD6E8_FEB8_6659_FD93) & mask
      x ^= x >> shift
    } while x >= count
    return x
  }
}

/// YCSB's Zipf distribution (Gray et al.): rank 0 is the most popular. Callers scatter the ranks over the record IDs.
package struct Zipf {
  private let count: Double
  private let zeta: Double
  private let alpha: Double
  private let eta: Double
  private let half: Double

  init(count: UInt64, theta: Double) {
    self.init(count: count, theta: theta, zeta: (1...count).reduce(0) { $0 + 1 / pow(Double($1), theta) })
  }

  /// `sum` is the sum of 1 / i^theta for i from 1 to `count`.
  init(count: UInt64, theta: Double, zeta sum: Double) {
    self.count = Double(count)
    zeta = sum
    alpha = 1 / (1 - theta)
    let zeta2 = 1 + 1 / pow(2, theta)
    eta = (1 - pow(2 / Double(count), 1 - theta)) / (1 - zeta2 / sum)
    half = zeta2
  }

  package func rank(_ rng: inout Rng) -> UInt64 {
    let u = rng.fraction()
    let scaled = u * zeta
    if scaled < 1 { return 0 }
    if scaled < half { return 1 }
    return min(UInt64(count * pow(eta * u - eta + 1, alpha)), UInt64(count) - 1)
  }
}
