// The HTTP/2 connection preface: the first 24 bytes from a client.
package enum HTTP2Preface {
  private static let text: StaticString = "PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n"

  static var byteCount: Int { text.utf8CodeUnitCount }

  package enum Match: Equatable, Sendable {
    case matched
    case incomplete
    case mismatched
  }

  package static func match(_ bytes: UnsafeRawBufferPointer) -> Match {
    let expected = UnsafeBufferPointer(start: text.utf8Start, count: text.utf8CodeUnitCount)
    guard zip(bytes, expected).allSatisfy(==) else { return .mismatched }
    return bytes.count >= expected.count ? .matched : .incomplete
  }
}
