// The errors of converting keys and values. The engine's own errors stay `DatabaseError`s.

import FoundationEssentials
import NeedletailBackend
import NeedletailSystem

/// A key or a value of a table could not be converted. The call has changed nothing, and its transaction can continue.
public struct TableError: Error, CustomStringConvertible {
  /// What has failed. It is not an enumeration, so that later releases can add kinds.
  public struct Kind: Hashable, Sendable {
    private let name: String

    /// The encoded key is empty, or has more than 16 MiB.
    public static let keyLength = Kind(name: "keyLength")
    /// A stored key is not an encoding of the table's key type, or was written with other parts.
    public static let keyDecoding = Kind(name: "keyDecoding")
    /// The codec has rejected a stored value.
    public static let valueDecoding = Kind(name: "valueDecoding")
    /// The codec has rejected the value of a `put`.
    public static let valueEncoding = Kind(name: "valueEncoding")
  }

  /// What has failed.
  public let kind: Kind
  /// The table's name.
  public let table: String
  /// The row's encoded key, with which `Update.deleteRow(of:)` finds it. Empty for `keyLength`.
  public let key: [UInt8]
  /// The cause, such as a `DecodingError`.
  public let underlying: any Error
  /// The key type of a rejected call.
  private var rejectedType: String?

  @usableFromInline init(_ kind: Kind, _ table: String, _ key: [UInt8], _ underlying: any Error) {
    (self.kind, self.table, self.key, self.underlying) = (kind, table, key, underlying)
  }

  init(rejecting type: Any.Type, _ table: String, _ key: [UInt8], _ underlying: any Error) {
    self.init(.keyDecoding, table, key, underlying)
    rejectedType = "\(type)"
  }

  /// A message with the table, the key, the cause and the remedy.
  public var description: String {
    let problem =
      switch (kind, rejectedType) {
      case (_, let type?):
        "cannot use the key type \(type), because stored keys such as \(quotedKey) have another type; declare the "
          + "type that wrote the table, or migrate: rename the table and copy its rows back, or delete each row before you "
          + "put its replacement"
      case (.keyDecoding, _):
        "cannot decode the stored key \(quotedKey); check that the key type is the one that wrote the table"
      case (.valueDecoding, _):
        "cannot decode the value of the key \(quotedKey); check that the value type and the codec match the stored rows"
      case (.valueEncoding, _): "cannot encode the value for the key \(quotedKey)"
      default: "the key is empty or too long"
      }
    return "table \(table.debugDescription): \(problem) (\(underlying))"
  }

  /// The start of the key, with all but printable ASCII in hexadecimal.
  private var quotedKey: String { "\"\(Self.escapes.text(of: key.prefix(64)))\"\(key.count > 64 ? "…" : "")" }
  private static let escapes = Escapes(printableExcept: #""\"#)
}

// Without these, `localizedDescription` would be "The operation could not be completed".

extension TableError: LocalizedError {
  /// The same text as `description`.
  public var errorDescription: String? { description }
}

extension DatabaseError: LocalizedError {
  /// The same text as `description`.
  public var errorDescription: String? { description }
}

/// A stored key ends inside a part, or has bytes left over. Unlike `Malformed`, that points to another key type.
@usableFromInline struct WrongParts: Error, CustomStringConvertible {
  @usableFromInline let description: String

  init(_ description: String) { self.description = description }
}

/// Why stored bytes are not a value of a part's type, or not a string.
@usableFromInline struct Malformed: Error, CustomStringConvertible {
  @usableFromInline let description: String

  @usableFromInline init(_ description: String) { self.description = description }
}
