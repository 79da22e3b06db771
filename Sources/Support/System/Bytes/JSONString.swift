// Writes JSON strings. The input must be UTF-8. Of the control characters, only \n, \r and \t get short escapes.

/// Appends `bytes` as a JSON string, with the quotes.
package func appendJSONString(_ bytes: some Collection<UInt8>, to out: inout [UInt8]) {
  Array(bytes).withUnsafeBytes { writeJSONString($0, escapingHTML: false) { out += $0 } }
}

extension String {
  /// The text as a JSON string, with the quotes.
  package var jsonQuoted: String {
    var out: [UInt8] = []
    appendJSONString(utf8, to: &out)
    return String(decoding: out, as: UTF8.self)
  }
}

extension OutBuffer {
  /// Appends `bytes` as a JSON string, with the quotes. With `escapingHTML`, it also escapes <, >, &, U+2028 and
  /// U+2029, as Go's encoder does. JSON does not require that.
  package mutating func appendJSONString(_ bytes: [UInt8], escapingHTML: Bool) {
    bytes.withUnsafeBytes { writeJSONString($0, escapingHTML: escapingHTML) { append($0) } }
  }
}

/// Passes the string to `write` in pieces, so that text without escapes is copied at once.
private func writeJSONString(
  _ bytes: UnsafeRawBufferPointer, escapingHTML: Bool, _ write: (UnsafeRawBufferPointer) -> Void
) {
  withUnsafeBytes(of: UInt8(ascii: "\""), write)
  var written = 0
  for at in bytes.indices {
    guard let found = escape(bytes, at, escapingHTML) else { continue }
    if written < at { write(UnsafeRawBufferPointer(rebasing: bytes[written..<at])) }
    var text = found.text
    text.withUTF8 { write(UnsafeRawBufferPointer($0)) }
    written = at + found.size
  }
  if written < bytes.count { write(UnsafeRawBufferPointer(rebasing: bytes[written...])) }
  withUnsafeBytes(of: UInt8(ascii: "\""), write)
}

/// The escape for the character that starts at `at`, and that character's size. Nil if it needs none, and for UTF-8
/// continuation bytes.
private func escape(_ bytes: UnsafeRawBufferPointer, _ at: Int, _ escapingHTML: Bool) -> (text: String, size: Int)? {
  let byte = bytes[at]
  switch byte {
  case UInt8(ascii: "\""): return ("\\\"", 1)
  case UInt8(ascii: "\\"): return ("\\\\", 1)
  case UInt8(ascii: "\n"): return ("\\n", 1)
  case UInt8(ascii: "\r"): return ("\\r", 1)
  case UInt8(ascii: "\t"): return ("\\t", 1)
  case 0..<0x20: return (unicodeEscape(byte), 1)
  case UInt8(ascii: "<"), UInt8(ascii: ">"), UInt8(ascii: "&"): return escapingHTML ? (unicodeEscape(byte), 1) : nil
  case 0xE2 where escapingHTML && at + 2 < bytes.count && bytes[at + 1] == 0x80 && bytes[at + 2] & 0xFE == 0xA8:
    return (bytes[at + 2] == 0xA8 ? "\\u2028" : "\\u2029", 3)
  default: return nil
  }
}

private func unicodeEscape(_ byte: UInt8) -> String { (byte < 16 ? "\\u000" : "\\u00") + String(byte, radix: 16) }
