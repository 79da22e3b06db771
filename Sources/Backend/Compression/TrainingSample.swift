// Pieces of a tree's values, from which a dictionary is trained and the tree's size is estimated.

/// The entries are divided into strata of equal counts, and each stratum fills its share of the sample from its first entries.
/// That bounds the number of leaves to read, however small the values are.
package struct TrainingSample {
  struct Size {
    let strata: UInt64
    let bytes: Int

    static var training: Size { Size(strata: 2048, bytes: 8 << 20) }
    static var estimate: Size { Size(strata: 32, bytes: 32) }
  }

  /// The pieces, and the padding that a `SymbolMatcher` needs.
  private(set) var text: [UInt8] = []
  private(set) var pieces: [Range<Int>] = []
  /// The estimated size of all values.
  package var totalBytes: UInt64 = 0

  /// `value` returns the value of a rank below `count`. `isNext` is set if that follows the rank of the previous call.
  init(
    _ size: Size, count: UInt64, seed: UInt64,
    value: (_ rank: UInt64, _ isNext: Bool) throws(DatabaseError) -> UnsafeRawBufferPointer
  ) throws(DatabaseError) {
    guard count > 0 else { return }
    // The trainer's arrays are included.
    try Allocation.checkRoom(forArrayOf: 4 * size.bytes)
    text.reserveCapacity(size.bytes + SymbolMatcher.padding)
    let (strata, shift) = (min(size.strata, count), scramble(seed) % count)
    func start(of stratum: UInt64) -> UInt64 {
      strata.dividingFullWidth(stratum.multipliedFullWidth(by: count)).quotient
    }
    var total = 0.0
    for i in 0..<strata {
      // The prime mixes the strata, because the trainer favours the first pieces.
      let stratum = i * 1_000_003 % strata
      let ranks = start(of: stratum)..<start(of: stratum + 1)
      var (room, entries, bytes) = ((size.bytes - text.count) / Int(strata - i), 0.0, 0.0)
      for rank in ranks.lazy.map({ ($0 + shift) % count }) {
        let value = try value(rank, entries > 0 && rank > 0)
        let length = min(value.count, room)
        let offset = Int(scramble(rank) % UInt64(value.count - length + 1))
        pieces.append(text.count..<text.count + length)
        text += UnsafeRawBufferPointer(rebasing: value[offset..<offset + length])
        (entries, bytes) = (entries + 1, bytes + Double(value.count))
        // Even an empty value costs something.
        room -= max(length, 32)
        if room <= 0 { break }
      }
      total += bytes / entries * Double(ranks.upperBound - ranks.lowerBound)
    }
    text += repeatElement(0, count: SymbolMatcher.padding)
    totalBytes = UInt64(min(total, 1e18))
  }

  /// A sample of values that the caller has chosen.
  package init(count: Int, value: (Int) -> UnsafeRawBufferPointer) throws(DatabaseError) {
    try self.init(.training, count: UInt64(count), seed: 0) { rank, _ in value(Int(rank)) }
  }
}

/// A number of 48 bits that looks random. Equal updates thereby train equal dictionaries.
func scramble(_ number: UInt64) -> UInt64 {
  let product = (number &+ 1).multipliedFullWidth(by: 0x9E37_79B9_7F4A_7C15)
  return ((product.high ^ product.low) &* 0xBF58_476D_1CE4_E5B9) >> 16
}
