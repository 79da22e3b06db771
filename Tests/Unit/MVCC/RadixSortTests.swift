// The sort of whole ranges by a number.
import Testing

@testable import NeedletailMVCC

struct RadixSortTests {
  /// The mask leaves ties, a gap between digits, or all 64 bits.
  @Test(arguments: [0, 1, 17, 5_000], [0, 7, 0xFF00_0000_00F0, .max] as [UInt64])
  func pairsAreSortedStablyInBothDirectionsInStepsOfAnySize(count: Int, mask: UInt64) {
    let ranks = (0..<UInt64(count)).map { ($0 &* 0x9E37_79B9_7F4A_7C15) & mask | 1 << 20 }
    for (descends, step) in [(false, 1_024), (true, 7)] {
      var sort = RadixSort(descends: descends)
      for (place, rank) in ranks.enumerated() {
        withUnsafeBytes(of: place) { sort.add(ScanEntry(key: $0, fields: .init(start: nil, count: 0)), rank: rank) }
      }
      while !sort.sort(pairs: step) {}
      var places: [Int] = []
      while let pair = sort.next() { places.append(pair.key.loadUnaligned(as: Int.self)) }
      #expect(places == ranks.indices.sorted { ranks[$0] == ranks[$1] ? $0 < $1 : (ranks[$0] < ranks[$1]) != descends })
    }
  }
}
