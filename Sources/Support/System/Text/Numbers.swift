// Numbers and times as text.

import Glibc

/// `number` must not be negative.
package func zeroPadded(_ number: some BinaryInteger, to width: Int, radix: Int = 10) -> String {
  let digits = String(number, radix: radix)
  return String(repeating: "0", count: max(0, width - digits.utf8.count)) + digits
}

/// A point and the digits of `value / 10^digits`, without the zeros at the end. Empty for 0.
package func fractionText(_ value: Int64, digits: Int) -> String {
  var text = zeroPadded(value, to: digits)
  while text.last == "0" { text.removeLast() }
  return text.isEmpty ? "" : "." + text
}

/// Seconds since 1970 in UTC, in a format of `strftime`. The default is that of RFC 3339, up to the seconds.
package func utcText(_ seconds: Int, format: String = "%Y-%m-%dT%H:%M:%S") -> String {
  var (seconds, parts) = (seconds, tm())
  gmtime_r(&seconds, &parts)
  return String(unsafeUninitializedCapacity: 64) { text in
    text.withMemoryRebound(to: CChar.self) { strftime($0.baseAddress.unsafelyUnwrapped, $0.count, format, &parts) }
  }
}

extension OutBuffer {
  @usableFromInline mutating func append(decimal number: UInt64, isNegative: Bool) {
    let start = reserve(32)
    var end = start
    if isNegative { end.put("-") }
    end.put(decimal: number)
    advance(end - start)
  }

  @inlinable package mutating func append(decimal number: some FixedWidthInteger) {
    append(decimal: UInt64(number.magnitude), isNegative: number < 0)
  }
}

extension UnsafeMutableRawPointer {
  /// Writes the digits and moves past them. Needs room for 20 bytes.
  @inlinable @inline(__always) package mutating func put(decimal number: UInt64) {
    if number >= 100_000_000 { self = putting(decimal: number / 100_000_000) }
    put(digitsOf: number % 100_000_000, isPadded: number >= 100_000_000)
  }

  @usableFromInline @inline(never) func putting(decimal number: UInt64) -> Self {
    var end = self
    end.put(decimal: number)
    return end
  }

  /// Up to eight digits. Each step splits all groups of digits in half, and divides by multiplying.
  @inlinable @inline(__always) mutating func put(digitsOf number: UInt64, isPadded: Bool) {
    let fours = (number / 10_000) | (number % 10_000) &<< 32
    let hundreds = ((fours &* 10_486) &>> 20) & 0x7F_0000_007F
    let twos = hundreds | (fours &- 100 &* hundreds) &<< 16
    let tens = ((twos &* 103) &>> 10) & 0x000F_000F_000F_000F
    let digits = tens | (twos &- 10 &* tens) &<< 8
    let zeros = isPadded ? 0 : (digits | 1 << 56).trailingZeroBitCount &>> 3
    storeBytes(of: ((digits | 0x3030_3030_3030_3030) &>> (8 &* zeros)).littleEndian, as: UInt64.self)
    self += 8 &- zeros
  }
}
