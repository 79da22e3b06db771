// Base64 for `load`: only the canonical encoding of RFC 4648, with the standard alphabet and padding. The decoder for
// JSON RPCs is more lenient.

import NeedletailMessages

extension Base64 {
  package static func encode(_ bytes: [UInt8], into out: inout OutBuffer) {
    bytes.withUnsafeBytes { encode($0, into: &out) }
  }
}

enum StrictBase64 {
  private static let padding = UInt8(ascii: "=")

  /// Appends the decoded bytes. Returns false for a wrong length, alphabet or padding, or for nonzero trailing bits
  /// unless it `ignoresTrailingBits`.
  static func decode(_ text: UnsafeRawBufferPointer, into out: inout OutBuffer, ignoresTrailingBits: Bool = false)
    -> Bool
  {
    guard text.count % 4 == 0 else { return false }
    var at = 0
    while at < text.count {
      let isLast = at + 4 == text.count
      let pads = !isLast || text[at + 3] != padding ? 0 : text[at + 2] == padding ? 2 : 1
      var group: UInt32 = 0
      for place in 0..<4 - pads {
        guard let value = Base64.value(text[at + place]) else { return false }
        group |= value << UInt32(18 - 6 * place)
      }
      out.append(byte: UInt8(truncatingIfNeeded: group >> 16))
      if pads < 2 { out.append(byte: UInt8(truncatingIfNeeded: group >> 8)) }
      if pads < 1 { out.append(byte: UInt8(truncatingIfNeeded: group)) }
      if !ignoresTrailingBits, pads == 2 && group & 0xFFFF != 0 || pads == 1 && group & 0xFF != 0 { return false }
      at += 4
    }
    return true
  }
}
