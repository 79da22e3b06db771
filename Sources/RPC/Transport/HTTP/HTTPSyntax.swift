// The grammar that the parts of an HTTP request share: lines, tokens, lists and host names.

package typealias HTTPText = Slice<UnsafeRawBufferPointer>

package enum HTTPSyntax {
  /// The length of the empty lines at the start of `bytes`. Some clients send one after a body (RFC 9112, 2.2).
  package static func emptyLineBytes(_ bytes: UnsafeRawBufferPointer) -> Int {
    var at = 0
    while true {
      let end = at < bytes.count && bytes[at] == UInt8(ascii: "\r") ? at + 1 : at
      guard end < bytes.count, bytes[end] == UInt8(ascii: "\n") else { return at }
      at = end + 1
    }
  }

  static func isDigit(_ byte: UInt8) -> Bool { byte >= UInt8(ascii: "0") && byte <= UInt8(ascii: "9") }

  static func isSpace(_ byte: UInt8) -> Bool { byte == UInt8(ascii: " ") || byte == UInt8(ascii: "\t") }

  static func isToken(_ byte: UInt8) -> Bool { isAlphanumeric(byte) || "!#$%&'*+-.^_`|~".utf8.contains(byte) }

  static func isFieldValue(_ byte: UInt8) -> Bool { (byte >= 0x20 && byte != 0x7f) || byte == UInt8(ascii: "\t") }

  private static func isAlphanumeric(_ byte: UInt8) -> Bool {
    isDigit(byte) || (byte | 0x20 >= UInt8(ascii: "a") && byte | 0x20 <= UInt8(ascii: "z"))
  }

  /// A host with an optional port, as in RFC 3986, 3.2. It may be empty.
  static func isHost(_ text: HTTPText) -> Bool {
    func isName(_ byte: UInt8) -> Bool { isAlphanumeric(byte) || "-._~%!$&'()*+,;=".utf8.contains(byte) }
    var rest = text.drop(while: isName)
    if text.first == UInt8(ascii: "[") {
      rest = text.dropFirst().drop { isName($0) || $0 == UInt8(ascii: ":") }
      guard rest.popFirst() == UInt8(ascii: "]") else { return false }
    }
    return rest.isEmpty || (rest.first == UInt8(ascii: ":") && rest.dropFirst().allSatisfy(isDigit))
  }
}

extension Slice where Base == UnsafeRawBufferPointer {
  var trimmed: HTTPText {
    var rest = drop(while: HTTPSyntax.isSpace)
    while let byte = rest.last, HTTPSyntax.isSpace(byte) { rest = rest.dropLast() }
    return rest
  }

  /// The elements of a list, without the empty ones.
  func elements(separator: Unicode.Scalar = ",") -> [HTTPText] {
    split(separator: UInt8(ascii: separator)).map(\.trimmed).filter { !$0.isEmpty }
  }

  /// Ignores ASCII case. `text` is in lower case.
  func matches(_ text: StaticString) -> Bool {
    guard count == text.utf8CodeUnitCount else { return false }
    let other = UnsafeBufferPointer(start: text.utf8Start, count: text.utf8CodeUnitCount)
    return zip(self, other).allSatisfy { byte, expected in
      let isUpper = byte >= UInt8(ascii: "A") && byte <= UInt8(ascii: "Z")
      return (isUpper ? byte | 0x20 : byte) == expected
    }
  }
}

/// Splits off lines that end with CRLF or a bare LF, without their ends.
struct HTTPLines {
  let bytes: UnsafeRawBufferPointer
  private(set) var at = 0

  init(_ bytes: UnsafeRawBufferPointer) { self.bytes = bytes }

  /// Nil if no complete line is left.
  mutating func next() -> HTTPText? {
    guard let end = bytes[at...].firstIndex(of: UInt8(ascii: "\n")) else { return nil }
    let hasReturn = end > at && bytes[end - 1] == UInt8(ascii: "\r")
    defer { at = end + 1 }
    return bytes[at..<(hasReturn ? end - 1 : end)]
  }
}
