// The checksum of a value in an overflow run.
//
// It is all that identifies the run, so it cannot be a CRC. Blocks of one length that end with their own CRC all have the
// same CRC, and an older one would pass for the current one after a lost write. A tree page has its transaction for that.

struct ValueChecksum {
  /// A value is hashed in pieces of this length, so that it need not be in memory as a whole.
  static var pieceBytes: Int { 1 << 20 }

  private var state: UInt64 = 0xE703_7ED1_A0B4_28DB

  var result: UInt32 { UInt32(truncatingIfNeeded: state >> 32) }

  static func of(_ value: UnsafeRawPointer, _ length: Int) -> UInt32 {
    var checksum = ValueChecksum()
    for start in stride(from: 0, to: length, by: pieceBytes) {
      checksum.add(value + start, min(length - start, pieceBytes))
    }
    return checksum.result
  }

  mutating func add(_ piece: UnsafeRawPointer, _ count: Int) {
    // Four lanes overlap the latency of their multiplications.
    var (a, b, c, d) = (state, state &* 3, state &* 5, state &* 7)
    @inline(__always) func add(_ block: UnsafeRawPointer) {
      (a, b) = (Self.step(a, block.u64(0), block.u64(8)), Self.step(b, block.u64(16), block.u64(24)))
      (c, d) = (Self.step(c, block.u64(32), block.u64(40)), Self.step(d, block.u64(48), block.u64(56)))
    }
    for block in 0..<count >> 6 { add(piece + block &<< 6) }
    withUnsafeTemporaryAllocation(byteCount: 64, alignment: 8) { last in
      last.initializeMemory(as: UInt8.self, repeating: 0)
      last.copyMemory(from: UnsafeRawBufferPointer(start: piece + count & ~63, count: count & 63))
      // The buffer is not empty.
      add(last.baseAddress.unsafelyUnwrapped)
    }
    state = Self.step(Self.step(a, b, c), d, UInt64(count))
  }

  /// The sum keeps the lane if `first` equals the constant, which programs contain. No value foresees the lane.
  @inline(__always) private static func step(_ lane: UInt64, _ first: UInt64, _ second: UInt64) -> UInt64 {
    let (high, low) = (first ^ 0x9E37_79B9_7F4A_7C15).multipliedFullWidth(by: second ^ lane)
    return (high ^ low) &+ (second ^ lane)
  }
}
