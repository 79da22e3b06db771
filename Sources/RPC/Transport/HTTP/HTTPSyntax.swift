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

  /// The places where a byte may occur.
  enum Place: UInt8 {
    case token = 1, fieldValue = 2, target = 4, hostName = 8
  }

  private nonisolated(unsafe) static let places = lasting(
    (UInt8.min...UInt8.max).map { byte -> UInt8 in
      let isAlphanumeric = isDigit(byte) || UInt8(ascii: "a")...UInt8(ascii: "z") ~= byte | 0x20
      let isVisible = byte > 0x20 && byte != 0x7F
      let all: [(Place, Bool)] = [
        (.token, isAlphanumeric || "!#$%&'*+-.^_`|~".utf8.contains(byte)), (.fieldValue, isVisible || isSpace(byte)),
        (.target, isVisible), (.hostName, isAlphanumeric || "-._~%!$&'()*+,;=".utf8.contains(byte)),
      ]
      return all.reduce(0) { $1.1 ? $0 | $1.0.rawValue : $0 }
    })

  static func allows(_ byte: UInt8, in place: Place) -> Bool { places[Int(byte)] & place.rawValue != 0 }

  /// The text from its first byte that the place does not allow.
  @inline(__always) static func skip(_ place: Place, in text: HTTPText) -> HTTPText {
    let places = places
    var at = text.startIndex
    while at < text.endIndex, places[Int(text.base[at])] & place.rawValue != 0 { at &+= 1 }
    return text[at...]
  }

  /// A host with an optional port, as in RFC 3986, 3.2. It may be empty.
  static func isHost(_ text: HTTPText) -> Bool {
    var rest = skip(.hostName, in: text)
    if text.first == UInt8(ascii: "[") {
      rest = text.dropFirst().drop { allows($0, in: .hostName) || $0 == UInt8(ascii: ":") }
      guard rest.popFirst() == UInt8(ascii: "]") else { return false }
    }
    return rest.isEmpty || (rest.first == UInt8(ascii: ":") && rest.dropFirst().allSatisfy(isDigit))
  }
}

extension Slice where Base == UnsafeRawBufferPointer {
  @inline(__always) var trimmed: HTTPText {
    var (start, end) = (startIndex, endIndex)
    while start < end, HTTPSyntax.isSpace(base[start]) { start &+= 1 }
    while start < end, HTTPSyntax.isSpace(base[end &- 1]) { end &-= 1 }
    return base[start..<end]
  }

  /// The elements of a list, with the empty ones.
  func parts(separator: Unicode.Scalar = ",") -> some Sequence<HTTPText> {
    HTTPList(rest: self, separator: UInt8(ascii: separator))
  }

  func elements(separator: Unicode.Scalar = ",") -> some Sequence<HTTPText> {
    parts(separator: separator).lazy.filter { !$0.isEmpty }
  }

  /// Ignores ASCII case, for text without control characters. `text` is in lower case.
  @inline(__always) func matches(_ text: StaticString) -> Bool {
    count == text.utf8CodeUnitCount && (0..<count).allSatisfy { base[startIndex &+ $0] | 0x20 == text.utf8Start[$0] }
  }
}

/// Unlike `split`, it allocates nothing.
private struct HTTPList: Sequence, IteratorProtocol {
  var rest: HTTPText?
  let separator: UInt8

  mutating func next() -> HTTPText? {
    guard let text = rest else { return nil }
    let end = text.firstIndex(of: separator)
    rest = end.map { text[($0 + 1)...] }
    return text[..<(end ?? text.endIndex)].trimmed
  }
}

/// Splits off lines that end with CRLF or a bare LF, without their ends.
struct HTTPLines {
  let bytes: UnsafeRawBufferPointer
  private(set) var at = 0

  init(_ bytes: UnsafeRawBufferPointer) { self.bytes = bytes }

  /// Nil if no complete line is left.
  mutating func next() -> HTTPText? {
    guard let end = bytes.find("\n", from: at) else { return nil }
    let hasReturn = end > at && bytes[end - 1] == UInt8(ascii: "\r")
    defer { at = end + 1 }
    return bytes[at..<(hasReturn ? end - 1 : end)]
  }
}
