// Keys for further standard types. They are wrappers, because a program may have conformed those types to `TableKey`
// itself. A conformance in this library would replace the program's, and with it the encoding of its stored rows.

import FoundationEssentials

/// A `Bool` as a key or a part of one. False comes before true.
public struct BoolKey: TableKey, Hashable, ExpressibleByBooleanLiteral, CustomStringConvertible {
  /// The Boolean.
  public let value: Bool

  /// Wraps a Boolean.
  public init(_ value: Bool) { self.value = value }
  /// Wraps a Boolean.
  public init(booleanLiteral value: Bool) { self.init(value) }

  /// The Boolean's description.
  public var description: String { value.description }

  /// Appends one byte.
  public func encode(to encoder: inout KeyEncoder) { UInt8(value ? 1 : 0).encode(to: &encoder) }

  /// Reads one byte. Throws unless it is 0 or 1.
  public init(from decoder: inout KeyDecoder) throws {
    let byte = try UInt8(from: &decoder)
    guard byte <= 1 else { throw Malformed("expected the byte 0 or 1, not \(byte)") }
    value = byte == 1
  }
}

/// `Data` as a key or a part of one. It has the encoding and the order of `[UInt8]`.
public struct DataKey: TableKey, Hashable {
  /// The bytes.
  public let value: Data

  /// Wraps bytes.
  public init(_ value: Data) { self.value = value }

  /// Appends the bytes.
  public func encode(to encoder: inout KeyEncoder) { value.withUnsafeBytes { encoder.append(variable: $0) } }

  /// Reads the bytes.
  public init(from decoder: inout KeyDecoder) throws { value = try decoder.takeVariable { Data($0) } }
}

/// An optional as a key or a part of one. Nil comes before all other keys.
public struct OptionalKey<Wrapped: TableKey>: TableKey {
  /// The optional.
  public let value: Wrapped?

  /// Wraps an optional.
  @inlinable public init(_ value: Wrapped?) { self.value = value }

  /// Appends one byte, and then the parts of the value if there is one.
  @inlinable public func encode(to encoder: inout KeyEncoder) {
    BoolKey(value != nil).encode(to: &encoder)
    if let value { value.encode(to: &encoder) }
  }

  /// Reads one byte, and then the parts of the value if there is one.
  @inlinable public init(from decoder: inout KeyDecoder) throws {
    value = try BoolKey(from: &decoder).value ? try Wrapped(from: &decoder) : nil
  }
}

extension OptionalKey: Equatable where Wrapped: Equatable {}
extension OptionalKey: Hashable where Wrapped: Hashable {}
