// JSON errors. The texts are those of Go's decoder, which etcd's clients expect.

package struct JSONError: Error, Equatable, Sendable, CustomStringConvertible {
  package let description: String

  package init(_ description: String) { self.description = description }

  package static let truncated = JSONError("unexpected EOF")
  static let tooDeep = JSONError("exceeded max depth")

  static func unexpected(_ byte: UInt8, _ context: String) -> JSONError {
    JSONError("invalid character \(quoted(byte)) \(context)")
  }

  static func mismatch(_ found: JSONValue, _ wanted: String, detail: String = "") -> JSONError {
    JSONError("json: cannot unmarshal \(found.kind.rawValue)\(detail) into Go value of type \(wanted)")
  }

  /// As Go quotes a character.
  private static func quoted(_ byte: UInt8) -> String {
    if byte == UInt8(ascii: "\"") { return #"'"'"# }
    if byte == UInt8(ascii: "'") { return #"'\''"# }
    return "'"
      + String(building: { out in Array(String(Unicode.Scalar(byte)).utf8).withBytes { out.appendGoEscaped($0) } })
      + "'"
  }
}
