// The conversions between a table's values and their stored bytes.

import FoundationEssentials

/// Converts the values of a table to bytes and back.
public struct Codec<Value: Sendable>: Sendable {
  @usableFromInline let encode: @Sendable (Value) throws -> [UInt8]
  @usableFromInline let decode: @Sendable (RawSpan) throws -> Value

  /// Creates a codec for a format of your own.
  ///
  /// `decode` gets the stored bytes without a copy. They are unaligned, and may have any length and content, so it
  /// should check them and throw. The caller receives the errors of both closures inside a `TableError`.
  @inlinable public init(
    encode: @escaping @Sendable (Value) throws -> [UInt8], decode: @escaping @Sendable (RawSpan) throws -> Value
  ) {
    (self.encode, self.decode) = (encode, decode)
  }
}

extension Codec where Value: Codable {
  /// Stores each value as JSON. Object keys are sorted, and the other strategies are `JSONEncoder`'s defaults.
  public static var json: Self {
    Codec(
      encode: { value in
        let encoder = JSONEncoder()
        encoder.outputFormatting = [.sortedKeys, .withoutEscapingSlashes]
        return [UInt8](try encoder.encode(value))
      },
      decode: { bytes in try JSONDecoder().decode(Value.self, from: bytes.withUnsafeBytes { Data($0) }) })
  }
}

extension Codec<String> {
  /// Stores each string as UTF-8. Stored bytes that are not valid UTF-8 cause an error.
  public static var utf8: Self {
    Codec(encode: { [UInt8]($0.utf8) }, decode: { bytes in try bytes.withUnsafeBytes { try String(storedUTF8: $0) } })
  }
}

extension Codec<[UInt8]> {
  /// Stores the bytes as they are.
  public static var bytes: Self { Codec(encode: { $0 }, decode: { bytes in bytes.withUnsafeBytes { [UInt8]($0) } }) }
}

extension Codec<Data> {
  /// Stores the bytes as they are.
  public static var data: Self {
    Codec(encode: { [UInt8]($0) }, decode: { bytes in bytes.withUnsafeBytes { Data($0) } })
  }
}

extension Codec<Void> {
  /// Stores nothing, for an index or a set, whose keys say everything. A stored value that is not empty causes an error.
  public static var empty: Self {
    Codec(encode: { [] }, decode: { bytes in if !bytes.isEmpty { throw Malformed("the value is not empty") } })
  }
}

extension String {
  init(storedUTF8 bytes: UnsafeRawBufferPointer) throws(Malformed) {
    guard let text = try? UTF8Span(validating: bytes.assumingMemoryBound(to: UInt8.self).span) else {
      throw Malformed("the string is not valid UTF-8")
    }
    self.init(copying: text)
  }
}
