// Bodies of HTTP requests, split at any byte.
import NeedletailTransport
import Testing

private struct ReadBody {
  let body: String
  let taken: Int
  let isComplete: Bool
  let failure: HTTPBodyReader.Failure?
}

/// Feeds the text in parts of the size given.
private func read(
  _ text: String, _ length: HTTPRequestHeader.BodyLength, parts: Int, limit: Int = 1 << 20
) -> ReadBody {
  var reader = HTTPBodyReader(length)
  var out = OutBuffer()
  defer { out.free() }
  let bytes = Array(text.utf8)
  var at = 0
  var failure: HTTPBodyReader.Failure?
  bytes.withUnsafeBytes { bytes in
    while at < bytes.count, !reader.isComplete, failure == nil, out.count <= limit {
      let part = UnsafeRawBufferPointer(rebasing: bytes[at..<min(bytes.count, at + parts)])
      do throws(HTTPBodyReader.Failure) {
        at += try reader.take(part, limit: limit, into: &out)
      } catch { failure = error }
    }
  }
  return ReadBody(
    body: String(decoding: out.bytes, as: UTF8.self), taken: at, isComplete: reader.isComplete, failure: failure)
}

@Suite struct HTTPBodyTests {
  @Test func chunkedAndFixedLengthHTTPBodiesAreReassembledHoweverTheInputIsSplit() {
    let chunked = "4\r\nWiki\r\n6;name=\"x\"\r\npedia \r\nE\r\nin \r\n\r\nchunks.\r\n0\r\nX-Field: y\r\n\r\nGET /"
    for parts in 1...chunked.utf8.count {
      let result = read(chunked, .chunked, parts: parts)
      #expect(result.body == "Wikipedia in \r\n\r\nchunks." && result.isComplete && result.failure == nil, "\(parts)")
      #expect(result.taken == chunked.utf8.count - 5)
      let counted = read("abcdefGET", .bytes(6), parts: parts)
      #expect(counted.body == "abcdef" && counted.taken == 6 && counted.isComplete)
    }
    #expect(read("x", .none, parts: 1).taken == 0 && read("x", .bytes(0), parts: 1).isComplete)
  }

  @Test func theChunkedBodyParserRejectsMalformedChunksAndOversizedExtensionsOrTrailers() {
    for text in ["\r\n", "x\r\n", "-1\r\n", "3\r\nabcd\r\n", "fffffffffffffffff\r\n", "3 x\r\n", "3\nabc"] {
      #expect(read(text, .chunked, parts: 3).failure == .malformed, "\(text)")
    }
    #expect(read("1;" + String(repeating: "x", count: 20_000), .chunked, parts: 7).failure == .tooLarge)
    let fields = String(repeating: "A: b\r\n", count: 3_000)
    #expect(read("0\r\n" + fields, .chunked, parts: 7).failure == .tooLarge)
    // A false length stops at the limit.
    let long = String(repeating: "a", count: 4_000)
    let result = read(long, .bytes(1 << 50), parts: 100, limit: 1_000)
    #expect(!result.isComplete && result.body.count <= 1_200)
  }

  private func head(_ text: String) -> HTTPRequestHeader? {
    var found: HTTPRequestHeader?
    var text = text
    text.withUTF8 { bytes in
      found = try? HTTPRequestHeader.parse(UnsafeRawBufferPointer(bytes), limit: 1 << 14)
    }
    return found
  }

  @Test func ambiguousBodyLengthHeadersAreRejected() {
    func isRejected(_ fields: String, version: Int = 1) -> Bool {
      head("POST / HTTP/1.\(version)\r\nHost: x\r\n\(fields)\r\n\r\n") == nil
    }
    #expect(isRejected("Content-Length: 3\r\nTransfer-Encoding: chunked"))
    #expect(isRejected("Transfer-Encoding: chunked\r\nContent-Length: 3"))
    #expect(isRejected("Content-Length: 3\r\nContent-Length: 4"))
    #expect(isRejected("Content-Length: +3") && isRejected("Content-Length: 3, 4") && isRejected("Content-Length: "))
    #expect(isRejected("Content-Length: 99999999999999999999") && isRejected("Transfer-Encoding: chunked", version: 0))
    #expect(head("POST / HTTP/1.1\r\nHost: x\r\nContent-Length: 3\r\nContent-Length: 3\r\n\r\n")?.body == .bytes(3))
    #expect(head("POST / HTTP/1.1\r\nHost: x\r\nTransfer-Encoding: Chunked\r\n\r\n")?.body == .chunked)
    #expect(isRejected("Transfer-Encoding: gzip") && isRejected("Transfer-Encoding: gzip, chunked"))
    #expect(
      head("POST / HTTP/1.1\r\nHost: x\r\nExpect: 100-Continue\r\nContent-Length: 1\r\n\r\n")?.expectsContinue == true)
  }
}
