// WebSocket frames: valid ones yield the messages that were sent, and no outcome depends on how the bytes are split.
@testable import NeedletailSystem
@testable import NeedletailTransport

private let messageBytesMax = 1 << 10

private enum FrameOutcome: Equatable {
  case message([UInt8])
  case control(WebSocketReader.Event)
  case failure(WebSocketCloseCode)
}

func fuzzWebSocket(_ bytes: UnsafeRawBufferPointer) {
  var input = Input(bytes)
  let partBytes = 1 + Int(input.byte())
  var (wire, expected) = ([UInt8](), [FrameOutcome]())
  for _ in 0..<(input.byte() & 3) { appendMessage(&input, to: &wire, expected: &expected) }
  wire += input.bool() ? input.rest() : WebSocketClient.anyFrames(&input)
  let whole = outcomes(of: wire, partBytes: max(1, wire.count))
  precondition(whole.starts(with: expected), "valid frames were misread")
  precondition(whole == outcomes(of: wire, partBytes: partBytes), "the outcome depends on the split")
}

/// A valid message in up to four fragments, with pings between them.
private func appendMessage(_ input: inout Input, to wire: inout [UInt8], expected: inout [FrameOutcome]) {
  let (isText, raw) = (input.bool(), input.take(Int(input.byte())))
  let message = isText ? Array(String(decoding: raw, as: UTF8.self).utf8) : raw
  var rest = message[...]
  let last = input.byte() & 3
  for index in 0...last {
    if input.bool() {
      let payload = input.take(Int(input.byte()) % 126)
      wire += WebSocketClient.frame(0x89, payload, &input)
      expected.append(.control(.ping(payload)))
    }
    let fragment = index == last ? rest : rest.prefix(Int(input.byte()))
    rest = rest.dropFirst(fragment.count)
    let opcode: UInt8 = index > 0 ? 0 : isText ? 1 : 2
    wire += WebSocketClient.frame(index == last ? 0x80 | opcode : opcode, Array(fragment), &input)
  }
  expected.append(.message(message))
}

private func outcomes(of wire: [UInt8], partBytes: Int) -> [FrameOutcome] {
  var (reader, found) = (WebSocketReader(messageBytesMax: messageBytesMax), [FrameOutcome]())
  var message = OutBuffer()
  defer { message.free() }
  var at = 0
  while at < wire.count {
    let (before, end) = (at, min(wire.count, (at / partBytes + 1) * partBytes))
    do {
      switch try wire[..<end].withUnsafeBytes({ try reader.next($0, at: &at, message: &message) }) {
      case .message:
        found.append(.message(Array(message.bytes)))
        message.removeAll()
      case let event?: found.append(.control(event))
      case nil: precondition(at == end, "bytes were left without an event")
      }
    } catch {
      return found + [.failure(error as? WebSocketCloseCode ?? .internalError)]
    }
    precondition(at > before && message.count <= messageBytesMax, "no progress, or a message over the limit")
  }
  return found
}
