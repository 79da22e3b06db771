// Reads JSON values and validates their syntax. It builds no tree: a caller visits the members that it needs.

package struct JSONReader {
  /// Receives a member of an object, or an element of an array with a null name.
  package typealias Visitor = (_ name: JSONValue, _ value: JSONValue) throws(JSONError) -> Void

  /// A nested transaction takes three levels, so this is far more than any valid request needs.
  package static let depthMax = 1_000
  private static let longBytes = 256

  private let bytes: UnsafeRawBufferPointer
  /// The offset after the last value, or that of a syntax error.
  package private(set) var at = 0
  /// The ends of long objects and arrays, by their starts. Without them, time would grow with depth times size.
  private var ends: [Int: Int] = [:]

  package init(_ bytes: UnsafeRawBufferPointer) { self.bytes = bytes }

  /// Skips white space. Nil if nothing follows that.
  package mutating func peek() -> UInt8? {
    while at < bytes.count {
      guard case let byte = bytes[at], byte == 0x20 || byte == 0x0A || byte == 0x0D || byte == 0x09 else {
        return bytes[at]
      }
      at += 1
    }
    return nil
  }

  /// Reads the next value. Throws `truncated` if the text ends within it.
  package mutating func read(_ visit: Visitor = { _, _ in }) throws(JSONError) -> JSONValue {
    try value(depth: 0, visit)
  }

  /// Reads a value that nothing may follow.
  package mutating func readAll(_ visit: Visitor = { _, _ in }) throws(JSONError) -> JSONValue {
    let value = try read(visit)
    guard peek() == nil else { throw unexpected("after top-level value") }
    return value
  }

  /// A reader whose next value is one that this reader has passed.
  func rewound(to value: JSONValue) -> JSONReader {
    var reader = self
    reader.at = value.start
    return reader
  }

  private mutating func value(depth: Int, _ visit: Visitor) throws(JSONError) -> JSONValue {
    guard let first = peek() else { throw .truncated }
    var value = JSONValue(start: at)
    switch Unicode.Scalar(first) {
    case "\"": return try string()
    case "{", "[":
      value.kind = first == UInt8(ascii: "{") ? .object : .array
      if depth > 0, let end = ends[at] {
        at = end
      } else {
        try container(isObject: value.kind == .object, depth: depth, visit)
        if depth > 0, at - value.start >= Self.longBytes { ends[value.start] = at }
      }
    case "-", "0"..."9": value.kind = try number()
    case "t": value.kind = try literal("true", .bool)
    case "f": value.kind = try literal("false", .bool)
    case "n": value.kind = try literal("null", .null)
    default: throw unexpected("looking for beginning of value")
    }
    value.text = UnsafeRawBufferPointer(rebasing: bytes[value.start..<at])
    return value
  }

  private mutating func container(isObject: Bool, depth: Int, _ visit: Visitor) throws(JSONError) {
    guard depth < Self.depthMax else { throw .tooDeep }
    at += 1
    if takeToken(isObject ? "}" : "]") { return }
    repeat {
      var name = JSONValue()
      if isObject {
        guard peek() == UInt8(ascii: "\"") else { throw unexpected("looking for beginning of object key string") }
        name = try string()
        guard takeToken(":") else { throw unexpected("after object key") }
      }
      try visit(name, try value(depth: depth + 1) { _, _ in })
    } while takeToken(",")
    guard takeToken(isObject ? "}" : "]") else {
      throw unexpected(isObject ? "after object key:value pair" : "after array element")
    }
  }

  private mutating func string() throws(JSONError) -> JSONValue {
    var value = JSONValue(kind: .string, start: at)
    at += 1
    while true {
      skipPlainText()
      if take("\"") { break }
      guard take("\\") else { throw unexpected("in string literal") }
      value.hasEscapes = true
      if take("u") {
        for _ in 0..<4 where !take(where: { Hex.value($0) != nil }) {
          throw unexpected(#"in \u hexadecimal character escape"#)
        }
      } else if !take(where: UnsafeRawBufferPointer(#""\/bfnrt"#).contains) {
        throw unexpected("in string escape code")
      }
    }
    value.text = UnsafeRawBufferPointer(rebasing: bytes[(value.start + 1)..<(at - 1)])
    return value
  }

  /// Stops at a quote, a backslash or a control character. Tests eight bytes at a time.
  private mutating func skipPlainText() {
    let ones: UInt64 = 0x0101_0101_0101_0101
    while at &+ 8 <= bytes.count {
      let word = bytes.loadUnaligned(fromByteOffset: at, as: UInt64.self).littleEndian
      // Such a byte borrows in one of the subtractions. That sets its top bit, and can affect only later bytes.
      let found =
        (((word ^ 0x22 * ones) &- ones) | ((word ^ 0x5C * ones) &- ones) | (word &- 0x20 * ones)) & ~word & (ones << 7)
      guard found == 0 else { return at &+= found.trailingZeroBitCount / 8 }
      at &+= 8
    }
    while take(where: { $0 >= 0x20 && $0 != UInt8(ascii: "\"") && $0 != UInt8(ascii: "\\") }) {}
  }

  private mutating func number() throws(JSONError) -> JSONValue.Kind {
    _ = take("-")
    if !take("0") { try digits("in numeric literal") }
    if take(".") { try digits("after decimal point in numeric literal") }
    if take("e") || take("E") {
      _ = take("+") || take("-")
      try digits("in exponent of numeric literal")
    }
    return .number
  }

  private mutating func digits(_ context: String) throws(JSONError) {
    let start = at
    while take(where: { $0 &- UInt8(ascii: "0") < 10 }) {}
    guard at > start else { throw unexpected(context) }
  }

  private mutating func literal(_ text: StaticString, _ kind: JSONValue.Kind) throws(JSONError) -> JSONValue.Kind {
    for wanted in UnsafeRawBufferPointer(text) where !take(where: { $0 == wanted }) {
      throw unexpected("in literal \(text) (expecting '\(Unicode.Scalar(wanted))')")
    }
    return kind
  }

  @inline(__always) private mutating func take(where isWanted: (UInt8) -> Bool) -> Bool {
    guard at < bytes.count, isWanted(bytes[at]) else { return false }
    at &+= 1
    return true
  }

  @inline(__always) private mutating func take(_ wanted: Unicode.Scalar) -> Bool { take { $0 == wanted.value } }

  /// White space may precede it.
  @inline(__always) private mutating func takeToken(_ wanted: Unicode.Scalar) -> Bool { peek() != nil && take(wanted) }

  private func unexpected(_ context: String) -> JSONError {
    at < bytes.count ? .unexpected(bytes[at], context) : .truncated
  }
}
