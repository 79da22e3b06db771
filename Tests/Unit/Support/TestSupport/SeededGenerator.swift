/// SplitMix64: the same numbers for the same seed, everywhere.
package struct SeededGenerator: RandomNumberGenerator, Sendable {
  package var state: UInt64

  @inlinable package init(_ seed: UInt64) { state = seed }

  @inlinable package mutating func next() -> UInt64 {
    state &+= 0x9E37_79B9_7F4A_7C15
    var mixed = state
    mixed = (mixed ^ (mixed &>> 30)) &* 0xBF58_476D_1CE4_E5B9
    mixed = (mixed ^ (mixed &>> 27)) &* 0x94D0_49BB_1331_11EB
    return mixed ^ (mixed &>> 31)
  }

  /// 0 … `bound` - 1.
  @inlinable package mutating func below(_ bound: Int) -> Int { Int(next() % UInt64(bound)) }

  /// True in `percent` of a hundred.
  @inlinable package mutating func chance(_ percent: Int) -> Bool { below(100) < percent }

  @inlinable package mutating func pick<Element>(_ list: [Element]) -> Element { list[below(list.count)] }

  package mutating func bytes(_ count: Int) -> [UInt8] { (0..<count).map { _ in UInt8(truncatingIfNeeded: next()) } }

  /// Text that compresses well. Each topic has its own words, so that it trains another dictionary.
  package mutating func text(_ count: Int, topic: Int = 0) -> [UInt8] {
    var text: [UInt8] = []
    while text.count < count {
      var word = SeededGenerator(UInt64(topic << 8 | below(32)))
      for _ in 0..<4 + word.below(12) { text.append(UInt8(97 + word.below(26))) }
      text.append(32)
    }
    text.removeLast(text.count - count)
    return text
  }
}
