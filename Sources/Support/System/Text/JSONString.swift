// Writes JSON strings and objects, as Go's encoder does. Of the control characters, only \n, \r and \t get short escapes.

extension Escapes {
  fileprivate static let json = json(escaping: "").keepingUTF8()
  /// U+2028 and U+2029 begin with 0xE2.
  fileprivate static let jsonInHTML = json(escaping: "<>&").keepingUTF8(except: 0xE2)

  private static func json(escaping more: String) -> Escapes {
    let short: [Unicode.Scalar: String] = ["\"": #"\""#, "\\": #"\\"#, "\n": #"\n"#, "\r": #"\r"#, "\t": #"\t"#]
    return Escapes { byte in
      short[.init(byte)]
        ?? (byte < 0x20 || more.utf8.contains(byte) ? #"\u00"# + digits(byte) : String(Unicode.Scalar(byte)))
    }
  }
}

extension OutBuffer {
  /// Appends the quotes too. Bytes that are not UTF-8 become U+FFFD. `escapingHTML` also escapes <, >, &, U+2028 and
  /// U+2029, which JSON does not require.
  package mutating func appendJSONString(_ bytes: UnsafeRawBufferPointer, escapingHTML: Bool = true) {
    guard bytes.invalidUTF8 == nil else {
      return appendJSONString(String(decoding: bytes, as: UTF8.self), escapingHTML: escapingHTML)
    }
    append("\"")
    append(bytes, as: escapingHTML ? .jsonInHTML : .json) { rest, end in
      if rest[1] == 0x80, rest[2] & 0xFE == 0xA8 {
        end.put(rest[2] == 0xA8 ? #"\u2028"# : #"\u2029"#)
      } else {
        end.put(character: rest, size: 3)
      }
      return 3
    }
    append("\"")
  }

  package mutating func appendJSONString(_ text: String, escapingHTML: Bool = true) {
    var text = text
    text.withUTF8 { appendJSONString(UnsafeRawBufferPointer($0), escapingHTML: escapingHTML) }
  }
}

extension String {
  /// The text as a JSON string, with the quotes.
  package var jsonQuoted: String { String(building: { $0.appendJSONString(self, escapingHTML: false) }) }
}

/// Writes the members of one object.
@usableFromInline package struct JSONObject {
  @usableFromInline var isFirst = true

  @inlinable package init() {}

  /// The caller appends the value.
  @inlinable @inline(__always) package mutating func begin(_ name: StaticString, _ out: inout OutBuffer) {
    if exchange(&isFirst, with: false) { out.append("{\"") } else { out.append(",\"") }
    out.append(name)
    out.append("\":")
  }

  /// Omits a zero.
  @inlinable @inline(__always)
  package mutating func number(_ name: StaticString, _ value: some FixedWidthInteger, _ out: inout OutBuffer) {
    guard value != 0 else { return }
    begin(name, &out)
    out.append(decimal: value)
  }

  @inlinable package func close(_ out: inout OutBuffer) { if isFirst { out.append("{}") } else { out.append("}") } }
}
