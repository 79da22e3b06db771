// Finds a unary gRPC request in received bytes without decoding them, so that its lookup can start early. The result is only a hint:
// the bytes may begin within a frame, and the method is unknown without the connection's HPACK state.

package enum HTTP2Preview {
  /// The prefix of a gRPC message: a flag for compression and a length.
  private static var prefixBytes: Int { 5 }
  /// A request is HEADERS and DATA, perhaps with a WINDOW_UPDATE and a PING.
  private static var framesMax: Int { 4 }

  /// The message of the only DATA frame, if it is whole, uncompressed and the last of its stream.
  package static func onlyMessage(in bytes: UnsafeRawBufferPointer) -> UnsafeRawBufferPointer? {
    guard let start = bytes.baseAddress else { return nil }
    var message: UnsafeRawBufferPointer?
    var at = 0
    for _ in 0..<framesMax where at + HTTP2FrameHeader.byteCount <= bytes.count {
      let head = HTTP2FrameHeader(start + at)
      let payload = start + at + HTTP2FrameHeader.byteCount
      at += HTTP2FrameHeader.byteCount + head.length
      guard head.kind == HTTP2Kind.data else { continue }
      guard message == nil, at <= bytes.count, head.flags == HTTP2Flag.endStream, head.length >= prefixBytes,
        payload.load(as: UInt8.self) == 0, Int(payload.bigEndian32(1)) == head.length - prefixBytes
      else { return nil }
      message = UnsafeRawBufferPointer(start: payload + prefixBytes, count: head.length - prefixBytes)
    }
    return at == bytes.count ? message : nil
  }
}
