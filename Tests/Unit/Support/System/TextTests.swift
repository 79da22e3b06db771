// The text writers and readers, against the standard library and Foundation.
import Foundation
import NeedletailSystem
import TestSupport
import Testing

@Suite struct TextTests {
  @Test func decimalsOfEveryLengthMatchTheStandardLibrary() {
    var numbers: [UInt64] = Array(stride(from: 0, to: 1 << 28, by: 9_973)) + [.max, 1 << 63]
    for power in sequence(first: UInt64(1), next: { $0 < UInt64.max / 10 ? $0 * 10 : nil }) {
      numbers += [power - 1, power, power + 1, power / 7]
    }
    for number in numbers {
      #expect(String(building: { $0.append(decimal: number) }) == String(number))
      #expect(String(building: { $0.append(decimal: Int64(bitPattern: number)) }) == String(Int64(bitPattern: number)))
    }
  }

  @Test(arguments: seeds(3)) func base64AndHexMatchFoundationAndRoundTrip(seed: UInt64) {
    var random = SeededGenerator(seed)
    for count in Array(0..<70) + [511, 512, 513, (6 << 16) + random.below(20)] {
      let bytes = (0..<count).map { _ in UInt8(random.below(256)) }
      #expect(Base64.encode(bytes) == Data(bytes).base64EncodedString())
      #expect(Base64.decode(Data(bytes).base64EncodedData(options: .lineLength76Characters)) == bytes)
      var digits = Array(Escapes.hex.text(of: bytes).utf8)
      #expect(digits.suffix(1_100) == Array(bytes.suffix(550).map { String(format: "%02x", $0) }.joined().utf8)[...])
      if count % 2 == 0 { digits = Array(String(decoding: digits, as: UTF8.self).uppercased().utf8) }
      #expect(digits.withMutableBytes { Hex.decode(inPlace: $0).map(Array.init) } == bytes)
    }
  }

  /// The offsets are those of Go's decoder.
  @Test(arguments: [
    ("Z", 0), ("Zm9vZg", 4), ("Zg=", 3), ("Z===", 1), ("====", 0), ("Zg==Zg==", 4), ("Zg=a", 2), ("Zm-_", 2),
    ("Zm 9", 2),
  ])
  func invalidBase64IsRejectedWithItsOffset(text: String, offset: Int) {
    let error = #expect(throws: Base64.Illegal.self) {
      try [UInt8](building: { out in try Array(text.utf8).withUnsafeBytes { try Base64.decode($0, into: &out) } })
    }
    #expect(error?.offset == offset)
  }

  @Test(arguments: [
    "0", "0g", "g0", "00 1", "é", "0123456789abcdeg00", "/123456789ABCDEF", "0123456789ABCDE@", ":123456789abcdef",
  ]) func invalidHexIsRejected(text: String) {
    var digits = Array(text.utf8)
    #expect(digits.withMutableBytes { Hex.decode(inPlace: $0) == nil })
  }

  @Test(arguments: seeds(3)) func foundationReadsAJSONStringOfAnyBytes(seed: UInt64) throws {
    var random = SeededGenerator(seed)
    let parts =
      (0...255).map { [UInt8($0)] } + ["é", "€", "\u{2028}", "\u{2029}", "\u{2027}", "😀"].map { Array($0.utf8) }
    for _ in 0..<200 {
      let bytes = (0..<random.below(700)).flatMap { _ in
        parts[parts.count - 1 - random.below(random.below(parts.count) + 1)]
      }
      let json = [UInt8](building: { out in bytes.withBytes { out.appendJSONString($0) } })
      let text = try JSONDecoder().decode(String.self, from: Data(json))
      #expect(text.utf8.elementsEqual(String(decoding: bytes, as: UTF8.self).utf8))
    }
  }

  @Test func escapingALargeValueDoesNotReserveItsWorstCase() {
    var out = OutBuffer()
    defer { out.free() }
    out.appendJSONString(String(repeating: "a", count: 1_000_000))
    #expect(out.count == 1_000_002 && out.capacity == 1 << 20)
  }

  @Test func timesAreInUTC() {
    #expect(utcText(784_111_777, format: "%a, %d %b %Y %H:%M:%S GMT") == "Sun, 06 Nov 1994 08:49:37 GMT")
    #expect(utcText(951_782_400) + fractionText(120_000, digits: 9) == "2000-02-29T00:00:00.00012")
  }

  @Test func addressesHaveAHostAndAPort() {
    for text in ["a:1", "[::1]:2379", "10.0.0.1:0", ":65535"] { #expect((try? HostPort(text))?.description == text) }
    for text in ["a", "a:", "a:+1", "a:65536", "::1:2379", "[::1", "[::1]x", "[::1]", "a:1/b", "a:١"] {
      #expect((try? HostPort(text)) == nil, "\(text)")
    }
    #expect((try? HostPort("[::1]", defaultPort: 7)) == HostPort(host: "::1", port: 7))
  }
}
