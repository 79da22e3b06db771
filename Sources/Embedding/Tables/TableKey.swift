// The types of keys. docs/internals/format-keys.md specifies their bytes, which must never change.

import FoundationEssentials

/// A type whose values can be the keys of a `Table`, or parts of such keys.
///
/// Strings, byte arrays, integers, `UUID` and `Pair` conform. Other standard types have wrappers, such as `DateKey`. To
/// conform a struct, encode its fields in the order by which the rows are to be sorted, and decode them in the same
/// order:
///
/// ```swift
/// struct Visit: TableKey {
///   var page: String
///   var time: Int64
/// }
///
/// extension Visit {
///   func encode(to encoder: inout KeyEncoder) {
///     page.encode(to: &encoder)
///     time.encode(to: &encoder)
///   }
///
///   init(from decoder: inout KeyDecoder) throws {
///     page = try String(from: &decoder)
///     time = try Int64(from: &decoder)
///   }
/// }
/// ```
///
/// A `RawRepresentable` type with such a raw value needs only to declare the conformance.
public protocol TableKey: Sendable {
  /// Appends this value's parts to a key.
  func encode(to encoder: inout KeyEncoder)

  /// Reads the parts that `encode(to:)` has written. It should have no side effects, because it runs twice for a key
  /// whose last part contains two zero bytes in a row.
  init(from decoder: inout KeyDecoder) throws
}

/// A key of two parts. Rows are sorted by `first` and then by `second`, and can be listed by `first`. Pairs can nest.
public struct Pair<First: TableKey, Second: TableKey>: TableKey {
  /// The part by which rows are sorted first.
  public var first: First
  /// The part that sorts the rows with the same `first`.
  public var second: Second

  /// Creates a key from its parts.
  @inlinable public init(_ first: First, _ second: Second) { (self.first, self.second) = (first, second) }

  /// Appends the parts of `first`, and then those of `second`.
  @inlinable public func encode(to encoder: inout KeyEncoder) {
    first.encode(to: &encoder)
    second.encode(to: &encoder)
  }

  /// Reads both parts.
  @inlinable public init(from decoder: inout KeyDecoder) throws {
    first = try First(from: &decoder)
    second = try Second(from: &decoder)
  }
}

extension Pair: Equatable where First: Equatable, Second: Equatable {}
extension Pair: Hashable where First: Hashable, Second: Hashable {}
extension Pair: Codable where First: Codable, Second: Codable {}

extension Pair: CustomStringConvertible {
  /// Both parts in parentheses.
  public var description: String { "(\(String(reflecting: first)), \(String(reflecting: second)))" }
}

extension String: TableKey {
  /// Strings are sorted and compared by their UTF-8 bytes, without Unicode normalization.
  public func encode(to encoder: inout KeyEncoder) { withNameBytes { encoder.append(variable: $0) } }

  /// Reads a string. Throws unless it is valid UTF-8.
  public init(from decoder: inout KeyDecoder) throws {
    let acceptsAny = decoder.acceptsAnyString
    self = try decoder.takeVariable { acceptsAny ? String(decoding: $0, as: UTF8.self) : try String(storedUTF8: $0) }
  }
}

extension [UInt8]: TableKey {
  /// Arrays are sorted by their bytes, and before the longer arrays that begin with them.
  public func encode(to encoder: inout KeyEncoder) { withUnsafeBytes { encoder.append(variable: $0) } }

  /// Reads a byte array.
  public init(from decoder: inout KeyDecoder) throws { self = try decoder.takeVariable { [UInt8]($0) } }
}

extension UUID: TableKey {
  /// UUIDs are sorted by their 16 bytes, which is the order of their text.
  public func encode(to encoder: inout KeyEncoder) { withUnsafeBytes(of: uuid) { encoder.append(fixed: $0) } }

  /// Reads 16 bytes.
  public init(from decoder: inout KeyDecoder) throws {
    self.init(uuid: try decoder.takeFixed(.uuid, 16).loadUnaligned(as: uuid_t.self))
  }
}

extension TableKey where Self: FixedWidthInteger & BitwiseCopyable {
  /// Integers are sorted by value.
  @inlinable public func encode(to encoder: inout KeyEncoder) {
    // `min` is the sign bit, or 0 for an unsigned type.
    withUnsafeBytes(of: (self ^ .min).bigEndian) { encoder.append(fixed: $0) }
  }

  /// Reads an integer of this type's width.
  @inlinable public init(from decoder: inout KeyDecoder) throws {
    let bytes = try decoder.takeFixed(Self.isSigned ? .signed : .unsigned, MemoryLayout<Self>.size)
    self = Self(bigEndian: bytes.loadUnaligned(as: Self.self)) ^ .min
  }
}

extension Int: TableKey {}
extension Int8: TableKey {}
extension Int16: TableKey {}
extension Int32: TableKey {}
extension Int64: TableKey {}
extension Int128: TableKey {}
extension UInt: TableKey {}
extension UInt8: TableKey {}
extension UInt16: TableKey {}
extension UInt32: TableKey {}
extension UInt64: TableKey {}
extension UInt128: TableKey {}

extension TableKey where Self: RawRepresentable, RawValue: TableKey {
  /// Encodes the raw value, which therefore determines the order.
  @inlinable public func encode(to encoder: inout KeyEncoder) { rawValue.encode(to: &encoder) }

  /// Reads a raw value. Throws if the type rejects it.
  @inlinable public init(from decoder: inout KeyDecoder) throws {
    guard let value = Self(rawValue: try RawValue(from: &decoder)) else {
      throw Malformed("\(Self.self) has no such raw value")
    }
    self = value
  }
}
