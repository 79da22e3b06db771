// A key-value pair as a JSON line: {"key": "...", "value": "..."}. Data that is not UTF-8 uses "key64" and "value64",
// in base64.
//
// This is not a general JSON parser. By default it accepts only an object with exactly one key and one value, in either
// order. It rejects any other input and reports the position in the line.

import NeedletailMessages

/// A parse error, with its 1-based byte position in the line.
package struct PairLineError: Error, Equatable, CustomStringConvertible {
  package let why: String
  package let column: Int
  package var description: String { "\(why) at byte \(column)" }
}

/// Parses lines into key and value buffers, which it reuses.
package struct PairLineReader: ~Copyable {
  private var keyBytes = OutBuffer()
  private var valueBytes = OutBuffer()
  private var scratch = OutBuffer()
  private let isLenient: Bool

  /// A lenient reader also accepts unknown and repeated members, and trailing commas. Text then has priority over base64.
  package init(isLenient: Bool = false) { self.isLenient = isLenient }

  deinit {
    var (key, value, scratch) = (keyBytes, valueBytes, scratch)
    key.free()
    value.free()
    scratch.free()
  }

  /// The key and value of the last line. They are valid until the next `read`.
  package var key: UnsafeRawBufferPointer { keyBytes.bytes }
  package var value: UnsafeRawBufferPointer { valueBytes.bytes }

  package mutating func read(_ line: UnsafeRawBufferPointer) throws(PairLineError) {
    if let offset = Self.firstInvalidByte(line) { throw PairLineError(why: "line is not UTF-8", column: offset + 1) }
    var cursor = Cursor(line: line, isLenient: isLenient)
    var (key, value) = (Encoding?.none, Encoding?.none)
    guard !cursor.take(UInt8(ascii: "[")) else {
      let why = "expected one object per line, not an array: unexpected '['"
      throw PairLineError(why: why, column: cursor.at)
    }
    try cursor.expect(UInt8(ascii: "{"))
    repeat {
      scratch.removeAll()
      cursor.skipSpace()
      let column = cursor.column
      try cursor.string(into: &scratch)
      let name = String(decoding: scratch.bytes, as: UTF8.self)
      try cursor.expect(UInt8(ascii: ":"))
      switch name {
      case "key", "key64": try cursor.member(name, at: column, seen: &key, into: &keyBytes, &scratch)
      case "value", "value64": try cursor.member(name, at: column, seen: &value, into: &valueBytes, &scratch)
      case _ where isLenient: try cursor.skipValue(&scratch)
      default: throw PairLineError(why: "unknown member \"\(name.escapingControls)\"", column: column)
      }
    } while cursor.takeSeparator()
    try cursor.expect(UInt8(ascii: "}"))
    if isLenient { _ = cursor.take(UInt8(ascii: ",")) }
    try cursor.expectEnd()
    guard key != nil, value != nil else {
      throw PairLineError(why: "line has no \(key != nil ? "value" : "key")", column: cursor.column)
    }
  }

  /// Appends a pair as a line.
  package static func append(_ pair: (key: [UInt8], value: [UInt8]), to out: inout OutBuffer) {
    if pair.key.withUnsafeBytes(isUTF8), pair.value.withUnsafeBytes(isUTF8) {
      out.append("{\"key\": ")
      out.appendJSONString(pair.key, escapingHTML: false)
      out.append(", \"value\": ")
      out.appendJSONString(pair.value, escapingHTML: false)
      out.append("}\n")
    } else {
      out.append("{\"key64\": \"")
      Base64.encode(pair.key, into: &out)
      out.append("\", \"value64\": \"")
      Base64.encode(pair.value, into: &out)
      out.append("\"}\n")
    }
  }

  private static func isUTF8(_ bytes: UnsafeRawBufferPointer) -> Bool { firstInvalidByte(bytes) == nil }

  /// Nil for UTF-8. A `String` would copy the bytes.
  private static func firstInvalidByte(_ bytes: UnsafeRawBufferPointer) -> Int? {
    let text = bytes.assumingMemoryBound(to: UInt8.self)
    do {
      _ = try UTF8Span(validating: text.span)
      return nil
    } catch { return error.byteOffsets.lowerBound }
  }
}

private enum Encoding {
  case text, base64
}

/// A position in a line of valid UTF-8. Invariant: 0 ≤ at ≤ line.count.
private struct Cursor {
  let line: UnsafeRawBufferPointer
  let isLenient: Bool
  var at = 0

  var column: Int { at + 1 }
  var next: UInt8? { at < line.count ? line[at] : nil }

  mutating func skipSpace() {
    while let byte = next, byte == 0x20 || byte == 0x09 || byte == 0x0D { at += 1 }
  }

  /// Skips white space, then consumes `byte` if it is next.
  mutating func take(_ byte: UInt8) -> Bool {
    skipSpace()
    guard next == byte else { return false }
    at += 1
    return true
  }

  mutating func expect(_ byte: UInt8) throws(PairLineError) {
    guard take(byte) else { throw fail("expected '\(Character(Unicode.Scalar(byte)))'") }
  }

  mutating func expectEnd() throws(PairLineError) {
    skipSpace()
    guard at == line.count else { throw fail("unexpected text after the object") }
  }

  /// Consumes a comma. False if no member follows.
  mutating func takeSeparator() -> Bool {
    guard take(UInt8(ascii: ",")) else { return false }
    skipSpace()
    return !isLenient || next != UInt8(ascii: "}")
  }

  /// Skips any JSON value. Only its strings are validated.
  mutating func skipValue(_ scratch: inout OutBuffer) throws(PairLineError) {
    var depth = 0
    while let byte = next {
      switch byte {
      case UInt8(ascii: "\""):
        try string(into: &scratch)
        continue
      case UInt8(ascii: "{"), UInt8(ascii: "["): depth += 1
      case UInt8(ascii: "}"), UInt8(ascii: "]"), UInt8(ascii: ","):
        if depth == 0 { return }
        if byte != UInt8(ascii: ",") { depth -= 1 }
      default: break
      }
      at += 1
    }
  }

  /// Parses the key or the value. `seen` is the encoding in which the line has already had it.
  mutating func member(
    _ name: String, at nameColumn: Int, seen: inout Encoding?, into out: inout OutBuffer, _ scratch: inout OutBuffer
  ) throws(PairLineError) {
    guard seen == nil || isLenient else {
      throw PairLineError(why: "member \"\(name)\" repeats the key or the value", column: nameColumn)
    }
    let isBase64 = name.utf8.last == UInt8(ascii: "4")
    if isBase64, seen == .text { return try skipValue(&scratch) }
    seen = isBase64 ? .base64 : .text
    out.removeAll()
    skipSpace()
    guard isBase64 else { return try string(into: &out) }
    let start = column
    scratch.removeAll()
    try string(into: &scratch)
    guard StrictBase64.decode(scratch.bytes, into: &out, ignoresTrailingBits: isLenient) else {
      throw PairLineError(why: "string is not base64", column: start)
    }
  }

  /// Parses a JSON string and appends its unescaped contents.
  mutating func string(into out: inout OutBuffer) throws(PairLineError) {
    guard take(UInt8(ascii: "\"")) else { throw fail("expected a string") }
    var plain = at
    while let byte = next {
      switch byte {
      case UInt8(ascii: "\""):
        out.append(UnsafeRawBufferPointer(rebasing: line[plain..<at]))
        at += 1
        return
      case UInt8(ascii: "\\"):
        out.append(UnsafeRawBufferPointer(rebasing: line[plain..<at]))
        at += 1
        try escape(into: &out)
        plain = at
      case 0..<0x20:
        throw fail("control character in a string")
      default:
        at += 1
      }
    }
    throw fail("unterminated string")
  }

  private mutating func escape(into out: inout OutBuffer) throws(PairLineError) {
    guard let letter = next else { throw fail("unterminated string") }
    at += 1
    switch letter {
    case UInt8(ascii: "\""), UInt8(ascii: "\\"), UInt8(ascii: "/"): out.append(byte: letter)
    case UInt8(ascii: "b"): out.append(byte: 0x08)
    case UInt8(ascii: "f"): out.append(byte: 0x0C)
    case UInt8(ascii: "n"): out.append(byte: 0x0A)
    case UInt8(ascii: "r"): out.append(byte: 0x0D)
    case UInt8(ascii: "t"): out.append(byte: 0x09)
    case UInt8(ascii: "u"): try unicodeEscape(into: &out)
    default:
      at -= 1
      throw fail("unknown escape")
    }
  }

  /// Parses \uXXXX, or a surrogate pair for a character beyond U+FFFF.
  private mutating func unicodeEscape(into out: inout OutBuffer) throws(PairLineError) {
    var value = try fourDigits()
    if value >= 0xD800 && value < 0xDC00, next == UInt8(ascii: "\\"), at + 1 < line.count,
      line[at + 1] == UInt8(ascii: "u")
    {
      at += 2
      let low = try fourDigits()
      guard low >= 0xDC00 && low < 0xE000 else { throw fail("unpaired surrogate") }
      value = 0x1_0000 + (value - 0xD800) << 10 + (low - 0xDC00)
    }
    guard let scalar = Unicode.Scalar(value) else { throw fail("unpaired surrogate") }
    for unit in UTF8.encode(scalar).unsafelyUnwrapped { out.append(byte: unit) }
  }

  private mutating func fourDigits() throws(PairLineError) -> UInt32 {
    var value: UInt32 = 0
    for _ in 0..<4 {
      guard let digit = next, let number = Character(Unicode.Scalar(digit)).hexDigitValue else {
        throw fail("expected four hexadecimal digits")
      }
      value = value << 4 | UInt32(number)
      at += 1
    }
    return value
  }

  private func fail(_ why: String) -> PairLineError { PairLineError(why: why, column: column) }
}
