// Encodes a histogram in HdrHistogram's V2 format, deflated and in base64. HdrHistogram's own tools can read it.
import CZlib
import Foundation
import Histogram

extension Histogram<UInt64> {
  /// With two significant digits, the encoding takes 1 to 2 KB.
  package var encoded: String {
    let counts = EncodedCounts(self)
    let body = counts.text
    var plain = Self.bytes(UInt32(0x1C84_9313)) + Self.bytes(UInt32(body.count)) + Self.bytes(UInt32(0))
    plain += Self.bytes(UInt32(EncodedCounts.digits)) + Self.bytes(UInt64(1)) + Self.bytes(highestTrackableValue)
    plain += Self.bytes(1.0.bitPattern) + body
    var length = compressBound(UInt(plain.count))
    var packed = [UInt8](repeating: 0, count: Int(length))
    // Compression cannot fail with a buffer of `compressBound` bytes.
    precondition(compress2(&packed, &length, plain, UInt(plain.count), 9) == Z_OK)
    let whole = Self.bytes(UInt32(0x1C84_9314)) + Self.bytes(UInt32(length)) + packed.prefix(Int(length))
    return Data(whole).base64EncodedString()
  }

  private static func bytes(_ number: some FixedWidthInteger) -> [UInt8] {
    withUnsafeBytes(of: number.bigEndian) { Array($0) }
  }
}

/// The bucket counts as ZigZag varints, from the smallest value up. A run of empty buckets is its negated length.
private struct EncodedCounts {
  static let digits = 2
  /// Values are exact up to 256. Above that, each power of two has 128 buckets.
  private static let places = 128
  private(set) var text: [UInt8] = []

  init(_ histogram: Histogram<UInt64>) {
    var counts: [UInt64] = []
    for some in histogram.recordedValues() {
      let index = Self.index(of: some.value)
      if index >= counts.count { counts += repeatElement(0, count: index + 1 - counts.count) }
      counts[index] += some.count
    }
    var zeros: Int64 = 0
    for count in counts {
      if count == 0 {
        zeros += 1
        continue
      }
      if zeros > 0 { append(-zeros) }
      zeros = 0
      append(Int64(count))
    }
  }

  private static func index(of value: UInt64) -> Int {
    let bucket = 64 - (value | UInt64(2 * places - 1)).leadingZeroBitCount - 8
    return (bucket + 1) * places + Int(value >> UInt64(bucket)) - places
  }

  private mutating func append(_ number: Int64) {
    var rest = UInt64(bitPattern: number << 1 ^ number >> 63)
    while rest >= 128 {
      text.append(UInt8(truncatingIfNeeded: rest) | 128)
      rest >>= 7
    }
    text.append(UInt8(rest))
  }
}
