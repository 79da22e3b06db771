// Writes the parts of a key so that the order of the bytes is the order of the parts.
//
// A string or a byte array is escaped and terminated only when another part follows. The last one stays as it is, so C
// and Python programs see plain keys.

import NeedletailBackend

/// Collects the parts of a key. Pass it to each part's `encode(to:)`.
public struct KeyEncoder: ~Copyable {
  @usableFromInline var buffer: KeyBuffer
  /// Where the last part begins, if it is a string or a byte array.
  @usableFromInline var openPart: Int?

  @inlinable init() { buffer = KeyBuffer() }

  /// Has the bytes with which all keys begin that have these parts and further ones.
  init(leadingParts: some TableKey) {
    self.init()
    leadingParts.encode(to: &self)
    endPart()
  }

  /// Returns the bytes under which a table stores `key`, for use with the engine's own calls.
  @inlinable public static func encode(_ key: some TableKey) -> [UInt8] {
    var encoder = KeyEncoder()
    key.encode(to: &encoder)
    return encoder.bytes()
  }

  @usableFromInline mutating func bytes() -> [UInt8] { buffer.withBytes { [UInt8]($0) } }

  @inlinable @inline(__always) mutating func append(fixed bytes: UnsafeRawBufferPointer) {
    if openPart != nil { endPart() }
    buffer.append(bytes)
  }

  mutating func append(variable bytes: UnsafeRawBufferPointer) {
    endPart()
    openPart = buffer.count
    buffer.append(bytes)
  }

  /// Prepares for another part: writes each 00 of an open part as 00 FF, and appends 00 00.
  @usableFromInline mutating func endPart() {
    guard let start = openPart.take() else { return }
    let end = buffer.count
    var zeros = buffer.withBytes { $0[start...].count { $0 == 0 } }
    buffer.extend(by: zeros + 2)
    buffer.withBytes { bytes in
      bytes.storeBytes(of: 0, toByteOffset: end + zeros, as: UInt16.self)
      // From the back, so that each byte moves once.
      var index = end
      while zeros > 0 {
        index -= 1
        if bytes[index] == 0 {
          bytes[index + zeros] = 0xFF
          zeros -= 1
        }
        bytes[index + zeros] = bytes[index]
      }
    }
  }

  /// Calls `body` with the key of a row, after checking its length.
  @inline(__always) mutating func withKey<R>(
    in table: String, _ body: (UnsafeRawBufferPointer) throws -> R
  ) throws -> R {
    let (count, maximum) = (buffer.count, Database.keyLengthMax)
    guard 1...maximum ~= count else {
      throw TableError(.keyLength, table, [], DatabaseError.keyLength(count, maximum: maximum))
    }
    return try buffer.withBytes { try body(UnsafeRawBufferPointer($0)) }
  }
}
