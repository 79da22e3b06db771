// A JSON value whose syntax is valid, in place.

package struct JSONValue {
  package enum Kind: String { case object, array, string, number, bool, null }

  package var kind = Kind.null
  /// The offset of its first byte.
  package var start = 0
  /// As it is written, but without a string's quotes.
  package var text = UnsafeRawBufferPointer(start: nil, count: 0)
  var hasEscapes = false

  /// As in Go, invalid UTF-8 and unpaired surrogates become U+FFFD.
  package var string: String { withContent { String(decoding: $0, as: UTF8.self) } }

  /// Passes `text` with its escapes replaced.
  @inline(__always) package func withContent<R, E>(_ body: (UnsafeRawBufferPointer) throws(E) -> R) throws(E) -> R {
    hasEscapes ? try Array(building: { _ = appendContent(to: &$0) }).withBytes(body) : try body(text)
  }

  /// Appends `text` with its escapes replaced. Returns false if an unpaired surrogate has become U+FFFD.
  package func appendContent(to out: inout OutBuffer) -> Bool {
    var (rest, isExact) = (text, true)
    while hasEscapes, let at = rest.find("\\") {
      out.append(UnsafeRawBufferPointer(rebasing: rest[..<at]))
      let letter = rest[at + 1]
      rest = rest.after(at + 2)
      switch Unicode.Scalar(letter) {
      case "b": out.append(byte: 8)
      case "f": out.append(byte: 12)
      case "n": out.append(byte: 10)
      case "r": out.append(byte: 13)
      case "t": out.append(byte: 9)
      case "u":
        let scalar = Self.takeScalar(&rest)
        if scalar == nil { isExact = false }
        UTF8.encode(scalar ?? "\u{FFFD}") { out.append(byte: $0) }
      default: out.append(byte: letter)
      }
    }
    out.append(rest)
    return isExact
  }

  /// Appends the bytes that the string encodes.
  package func appendBase64(to out: inout OutBuffer) throws(JSONError) {
    do { try withContent { (text) throws(Base64.Illegal) in try Base64.decode(text, into: &out) } } catch {
      throw JSONError("illegal base64 data at input byte \(error.offset)")
    }
  }

  /// Takes the digits after `\u`, and the second half of a surrogate pair.
  private static func takeScalar(_ rest: inout UnsafeRawBufferPointer) -> Unicode.Scalar? {
    func unit(_ digits: UnsafeRawBufferPointer) -> UInt32 {
      digits.prefix(4).reduce(0) { $0 << 4 | UInt32(Hex.value($1) ?? 0) }
    }
    let first = unit(rest)
    rest = rest.after(4)
    guard 0xD800..<0xDC00 ~= first, rest.hasPrefix(#"\u"#), case let second = unit(rest.after(2)),
      0xDC00..<0xE000 ~= second
    else { return Unicode.Scalar(first) }
    rest = rest.after(6)
    return Unicode.Scalar(0x10000 + (first - 0xD800) << 10 + (second - 0xDC00))
  }
}
