import NeedletailTransport
import TestSupport
import Testing

struct HTTP2PreviewTests {
  private func frame(kind: UInt8, flags: UInt8, _ payload: [UInt8]) -> [UInt8] {
    [0, 0, UInt8(payload.count), kind, flags, 0, 0, 0, 1] + payload
  }

  private func data(_ message: [UInt8], flags: UInt8 = 1, isCompressed: Bool = false) -> [UInt8] {
    frame(kind: HTTP2Frame.Kind.data, flags: flags, [isCompressed ? 1 : 0, 0, 0, 0, UInt8(message.count)] + message)
  }

  private func preview(_ bytes: [UInt8]) -> [UInt8]? {
    bytes.withUnsafeBytes { HTTP2Preview.onlyMessage(in: $0).map(Array.init) }
  }

  private var headers: [UInt8] { frame(kind: HTTP2Frame.Kind.headers, flags: 4, [0x83, 0x86]) }

  @Test func theGRPCRequestLookaheadSkipsLeadingPingAndWindowUpdateFrames() {
    let ping = frame(kind: HTTP2Frame.Kind.ping, flags: 0, [UInt8](repeating: 0, count: 8))
    let window = frame(kind: HTTP2Frame.Kind.window, flags: 0, [0, 0, 1, 0])
    #expect(preview(headers + data([1, 2, 3])) == [1, 2, 3])
    #expect(preview(window + ping + headers + data([1, 2, 3])) == [1, 2, 3])
  }

  @Test func peekingAtAGRPCRequestYieldsNothingIfItIsPartialPipelinedPaddedOrCompressed() {
    let request = headers + data([1, 2, 3])
    for count in 0..<request.count { #expect(preview(Array(request[..<count])) == nil) }
    #expect(preview(request + request) == nil)
    #expect(preview(headers + data([1], flags: 0)) == nil)
    #expect(preview(headers + data([1], flags: 9)) == nil, "padded")
    #expect(preview(headers + data([1], isCompressed: true)) == nil)
    #expect(preview(headers + frame(kind: HTTP2Frame.Kind.data, flags: 1, [0, 0, 0, 0, 9, 1])) == nil)
  }
}
