// Assembles messages from a client's WebSocket frames, wherever their bytes are split.

package struct WebSocketReader {
  package enum Event: Equatable {
    /// The caller's buffer holds a complete text or binary message, and must be emptied before the next call.
    case message
    case ping([UInt8])
    /// A Close frame without a code is reported as `normal`.
    case close(WebSocketCloseCode)
  }

  private let messageBytesMax: Int
  private var header: [UInt8] = []
  /// The frame whose payload is being read, and how much of that has arrived.
  private var frame: WebSocketFrame?
  private var payloadOffset = 0
  /// A control frame's payload. It has a separate buffer, because a control frame may arrive between the fragments of a
  /// message.
  private var controlPayload: [UInt8] = []
  /// The opcode of the incomplete message's first frame.
  private var messageOpcode: WebSocketFrame.Opcode?

  package init(messageBytesMax: Int) { self.messageBytesMax = messageBytesMax }

  /// A frame or a message is incomplete.
  package var isUnfinished: Bool { !header.isEmpty || frame != nil || messageOpcode != nil }

  /// Advances `at` to the end of the next event, or else to the end of `bytes`. Not to be called after an error.
  package mutating func next(
    _ bytes: UnsafeRawBufferPointer, at: inout Int, message: inout OutBuffer
  ) throws(WebSocketCloseCode) -> Event? {
    while at < bytes.count {
      if frame == nil {
        header.append(bytes[at])
        at += 1
        if let parsed = try WebSocketFrame(header: header) { try begin(parsed, messageBytes: message.count) }
      }
      guard let current = frame else { continue }
      let part = UnsafeRawBufferPointer(rebasing: bytes[at...].prefix(current.length - payloadOffset))
      try unmask(part, of: current, message: &message)
      at += part.count
      payloadOffset += part.count
      if payloadOffset == current.length, let event = try end(current, message: message.bytes) { return event }
    }
    return nil
  }

  private mutating func begin(_ next: WebSocketFrame, messageBytes: Int) throws(WebSocketCloseCode) {
    if !next.opcode.isControl {
      guard (next.opcode == .continuation) == (messageOpcode != nil) else { throw .protocolError }
      guard next.length <= messageBytesMax - messageBytes else { throw .messageTooBig }
      messageOpcode = messageOpcode ?? next.opcode
    }
    header.removeAll(keepingCapacity: true)
    controlPayload.removeAll(keepingCapacity: true)
    (frame, payloadOffset) = (next, 0)
  }

  private mutating func unmask(
    _ part: UnsafeRawBufferPointer, of frame: WebSocketFrame, message: inout OutBuffer
  ) throws(WebSocketCloseCode) {
    guard !part.isEmpty else { return }
    let offset = payloadOffset
    func plain(_ index: Int) -> UInt8 { part[index] ^ frame.mask[(offset + index) & 3] }
    if frame.opcode.isControl { return controlPayload += part.indices.map(plain) }
    message.append(part)
    guard let start = message.start else { throw .internalError }
    let appended = UnsafeMutableRawBufferPointer(start: start + message.count - part.count, count: part.count)
    for index in part.indices { appended[index] = plain(index) }
  }

  private mutating func end(
    _ ended: WebSocketFrame, message: UnsafeRawBufferPointer
  ) throws(WebSocketCloseCode) -> Event? {
    frame = nil
    switch ended.opcode {
    case .ping: return .ping(controlPayload)
    case .pong: return nil
    case .close: return .close(try closeCode())
    case .text, .binary, .continuation:
      guard ended.isFinal else { return nil }
      if messageOpcode.take() == .text, !Self.isUTF8(message) { throw .invalidText }
      return .message
    }
  }

  private func closeCode() throws(WebSocketCloseCode) -> WebSocketCloseCode {
    if controlPayload.isEmpty { return .normal }
    guard controlPayload.count >= 2 else { throw .protocolError }
    let code = WebSocketCloseCode(rawValue: UInt16(controlPayload[0]) << 8 | UInt16(controlPayload[1]))
    guard code.mayBeSent else { throw .protocolError }
    guard controlPayload[2...].withUnsafeBytes(Self.isUTF8) else { throw .invalidText }
    return code
  }

  private static func isUTF8(_ bytes: UnsafeRawBufferPointer) -> Bool { bytes.invalidUTF8 == nil }
}
