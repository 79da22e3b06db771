// The keys that are floating-point numbers. See `WrappedKeys.swift` for why they are wrappers.

import FoundationEssentials

/// A `Double` as a key or a part of one. Keys are sorted by value. Both zeros are the key 0, and all NaNs are one key, which
/// comes after infinity and equals itself.
public struct DoubleKey: TableKey, Hashable, Comparable, ExpressibleByFloatLiteral, ExpressibleByIntegerLiteral,
  CustomStringConvertible
{
  private let ordered: UInt64

  /// Wraps a number.
  public init(_ value: Double) {
    ordered = orderedBits(value.isNaN ? Double.nan.bitPattern : value == 0 ? 0 : value.bitPattern)
  }
  /// Wraps a number.
  public init(floatLiteral value: Double) { self.init(value) }
  /// Wraps a number.
  public init(integerLiteral value: Double) { self.init(value) }

  /// The number.
  public var value: Double { Double(bitPattern: bitPattern(ordered: ordered)) }
  /// The number's description.
  public var description: String { value.description }

  /// Compares in the order of a table.
  public static func < (a: Self, b: Self) -> Bool { a.ordered < b.ordered }

  /// Appends 8 bytes.
  public func encode(to encoder: inout KeyEncoder) { ordered.encode(to: &encoder) }

  /// Reads 8 bytes. Throws for a negative zero, and for any NaN but the one that `encode(to:)` writes.
  public init(from decoder: inout KeyDecoder) throws {
    ordered = UInt64(bigEndian: try decoder.takeFixed(.float, 8).loadUnaligned(as: UInt64.self))
    guard self == Self(value) else { throw Malformed("the number is a negative zero or an unusual NaN") }
  }
}

/// A `Float` as a key or a part of one. Keys are sorted by value. Both zeros are the key 0, and all NaNs are one key, which
/// comes after infinity and equals itself.
public struct FloatKey: TableKey, Hashable, Comparable, ExpressibleByFloatLiteral, ExpressibleByIntegerLiteral,
  CustomStringConvertible
{
  private let ordered: UInt32

  /// Wraps a number.
  public init(_ value: Float) {
    ordered = orderedBits(value.isNaN ? Float.nan.bitPattern : value == 0 ? 0 : value.bitPattern)
  }
  /// Wraps a number.
  public init(floatLiteral value: Float) { self.init(value) }
  /// Wraps a number.
  public init(integerLiteral value: Float) { self.init(value) }

  /// The number.
  public var value: Float { Float(bitPattern: bitPattern(ordered: ordered)) }
  /// The number's description.
  public var description: String { value.description }

  /// Compares in the order of a table.
  public static func < (a: Self, b: Self) -> Bool { a.ordered < b.ordered }

  /// Appends 4 bytes.
  public func encode(to encoder: inout KeyEncoder) { ordered.encode(to: &encoder) }

  /// Reads 4 bytes. Throws for a negative zero, and for any NaN but the one that `encode(to:)` writes.
  public init(from decoder: inout KeyDecoder) throws {
    ordered = UInt32(bigEndian: try decoder.takeFixed(.float, 4).loadUnaligned(as: UInt32.self))
    guard self == Self(value) else { throw Malformed("the number is a negative zero or an unusual NaN") }
  }
}

/// A `Date` as a key or a part of one. Keys are sorted by time, and keep their full precision.
public struct DateKey: TableKey, Hashable, Comparable, CustomStringConvertible {
  /// Counted as `Date` counts them. Adding the seconds since 1970 would round.
  private let seconds: DoubleKey

  /// Wraps a date.
  public init(_ value: Date) { seconds = DoubleKey(value.timeIntervalSinceReferenceDate) }

  /// The date.
  public var value: Date { Date(timeIntervalSinceReferenceDate: seconds.value) }
  /// The date's description.
  public var description: String { value.description }

  /// Compares in the order of a table.
  public static func < (a: Self, b: Self) -> Bool { a.seconds < b.seconds }

  /// Appends 8 bytes.
  public func encode(to encoder: inout KeyEncoder) { seconds.encode(to: &encoder) }

  /// Reads 8 bytes.
  public init(from decoder: inout KeyDecoder) throws { seconds = try DoubleKey(from: &decoder) }
}

/// Turns the bits of a floating-point number into an integer of the same order: it sets the sign bit of a positive
/// number, and inverts a negative one.
private func orderedBits<Bits: FixedWidthInteger & UnsignedInteger>(_ bits: Bits) -> Bits {
  bits.leadingZeroBitCount == 0 ? ~bits : bits | ~(.max >> 1)
}

private func bitPattern<Bits: FixedWidthInteger & UnsignedInteger>(ordered: Bits) -> Bits {
  ordered.leadingZeroBitCount == 0 ? ordered & .max >> 1 : ~ordered
}
