// Base64 with RFC 4648's standard alphabet and padding. As in Go, decoding skips line breaks.

package enum Base64 {
  /// The offset is the one that Go reports.
  package struct Illegal: Error { package let offset: Int }

  private static let alphabet = Array("ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789+/".utf8)
  /// The six bits of each digit, and -1 for other bytes.
  private static let values = InlineArray<256, Int32> { Int32(alphabet.firstIndex(of: UInt8($0)) ?? -1) }
  /// The two digits of any twelve bits.
  private nonisolated(unsafe) static let pairs = lasting((0..<4096).map { SIMD2(alphabet[$0 >> 6], alphabet[$0 & 63]) })

  package static func encode(_ bytes: UnsafeRawBufferPointer, into out: inout OutBuffer) {
    let pairs = pairs
    /// The digits of the first six bytes.
    @inline(__always) func put(_ word: UInt64, to: UnsafeMutableRawPointer) {
      for i in 0..<4 {
        to.storeBytes(of: pairs[Int(word &>> (52 - 12 * i) & 4095)], toByteOffset: 2 * i, as: SIMD2.self)
      }
    }
    var rest = bytes
    while rest.count >= 8 {
      let groups = min((rest.count - 2) / 6, 1 << 16)
      let to = out.reserve(8 * groups)
      for i in 0..<groups {
        put(rest.loadUnaligned(fromByteOffset: 6 &* i, as: UInt64.self).bigEndian, to: to + 8 &* i)
      }
      out.advance(8 * groups)
      rest = rest.after(6 * groups)
    }
    if rest.isEmpty { return }
    let last =
      bytes.count < 8
      ? rest.reduce(0) { $0 << 8 | UInt64($1) }
      : bytes.loadUnaligned(fromByteOffset: bytes.count &- 8, as: UInt64.self).bigEndian
    let (word, to, count) = (last &<< (64 &- 8 &* rest.count), out.reserve(16), UInt8(truncatingIfNeeded: rest.count))
    put(word, to: to)
    if count > 6 { put(word << 48, to: to + 8) }
    to.storeBytes(of: 0x3D3D, toByteOffset: Int((4 &* count &+ 2) / 3), as: UInt16.self)
    out.advance(Int((count &+ 2) / 3 &* 4))
  }

  package static func encode(_ bytes: [UInt8]) -> String {
    String(building: { out in bytes.withBytes { encode($0, into: &out) } })
  }

  /// Appends the decoded bytes.
  package static func decode(_ text: UnsafeRawBufferPointer, into out: inout OutBuffer) throws(Illegal) {
    let start = out.reserve(text.count / 4 * 3 + 4)
    var (at, end, bits, digits) = (0, start, Int32(0), 0)
    defer { out.advance(end - start) }
    @inline(__always) func value(_ at: Int) -> Int32 { values[Int(text[at])] }
    @inline(__always) func put(_ bits: Int32, digits: Int) {
      end.storeBytes(of: (bits &<< (32 - 6 * digits)).bigEndian, as: Int32.self)
      end += digits - 1
    }
    func skipLineEnds() { while at < text.count, text[at] == 10 || text[at] == 13 { at += 1 } }
    while true {
      while digits == 0, at &+ 4 <= text.count {
        let group = value(at) &<< 18 | value(at &+ 1) &<< 12 | value(at &+ 2) &<< 6 | value(at &+ 3)
        if group < 0 { break }
        put(group, digits: 4)
        at &+= 4
      }
      skipLineEnds()
      guard at < text.count, value(at) >= 0 else { break }
      (bits, digits, at) = (bits &<< 6 | value(at), (digits + 1) % 4, at + 1)
      if digits == 0 { put(bits, digits: 4) }
    }
    if at == text.count, digits == 0 { return }
    guard at < text.count else { throw Illegal(offset: at - digits) }
    guard digits >= 2 else { throw Illegal(offset: at) }
    for place in digits..<4 {
      guard at < text.count else { throw Illegal(offset: at) }
      guard text[at] == UInt8(ascii: "=") else { throw Illegal(offset: place == digits ? at : at - 1) }
      at += 1
      skipLineEnds()
    }
    guard at == text.count else { throw Illegal(offset: at) }
    put(bits, digits: digits)
  }

  /// Nil if the text is not base64.
  package static func decode(_ text: some Sequence<UInt8>) -> [UInt8]? {
    try? Array(building: { out in try Array(text).withUnsafeBytes { try decode($0, into: &out) } })
  }
}
