// Large responses that fit the client's flow-control windows. They are not copied to the stream's `held` buffer. A
// large value is sent by reference, so it is not copied to the connection's output either.
import NeedletailSystem

extension HTTP2Session {
  /// Whether the flow-control windows allow sending `bytes` on the stream now.
  package func windowsAdmit(_ bytes: Int, on stream: HTTP2StreamPointer) -> Bool {
    stream.pointee.heldBytes == 0 && !stream.pointee.flags.contains(.closed)
      && bytes <= min(state.pointee.sendWindow, sendWindow(stream))
  }

  /// Sends the next part of a message whose prefix has been sent. Returns the part's size, or nil if allocation failed.
  package func sendPart(
    _ stream: HTTP2StreamPointer, _ write: (inout OutBuffer, UnsafeMutablePointer<FrameCuts>?) -> Void
  ) -> Int? {
    let at = connection.pointee.output.count
    _ = connection.pointee.output.reserve(FrameCuts.headSize)
    connection.pointee.output.advance(FrameCuts.headSize)
    state.pointee.cuts = FrameCuts(start: at + FrameCuts.headSize)
    write(&connection.pointee.output, cuts)
    state.pointee.cuts.cut(&connection.pointee.output)
    let whole = connection.pointee.output.count - at
    let size = whole - FrameCuts.headBytes(in: whole)
    guard let start = connection.pointee.output.start, size > 0 else {
      defer { dropMessage(at) }
      return connection.pointee.output.isRejected ? nil : 0
    }
    let sent = place(stream, start + at, size)
    noteSent(size, on: stream)
    guard sent < size else { return size }
    let rest = at + sent / FrameCuts.frameSize * (FrameCuts.frameSize + FrameCuts.headSize)
    defer { dropMessage(rest) }
    guard hold(stream, rest, size - sent) else { return nil }
    startSending(stream)
    return size
  }

  /// Ends the response with the message that was begun by `openMessage`, followed by `value` and `end`. False if the value
  /// has to be copied instead; nothing has changed then.
  package func closeMessage(
    _ stream: HTTP2StreamPointer, _ at: Int, referring value: UnsafeRawBufferPointer, end: UnsafeRawBufferPointer,
    _ references: OutputReferences
  ) -> Bool {
    let first = at + headersFrameBytes(stream)
    let written = connection.pointee.output.count - first - FrameCuts.headSize
    let size = written + value.count + end.count
    guard written <= FrameCuts.frameSize, windowsAdmit(size, on: stream),
      references.admit(value.count / FrameCuts.frameSize + 1, on: connection),
      let start = connection.pointee.output.start
    else { return false }
    if first > at { storeHeaders(stream, to: start + at) }
    HTTP2FrameHeader.store(written, HTTP2Kind.data, 0, stream.pointee.id, to: start + first)
    GRPCPrefix.store(size - GRPCPrefix.byteCount, to: start + first + FrameCuts.headSize)
    for from in stride(from: 0, to: value.count, by: FrameCuts.frameSize) {
      let part = UnsafeRawBufferPointer(rebasing: value[from..<min(from + FrameCuts.frameSize, value.count)])
      appendDataHeader(part.count, stream)
      references.refer(to: part, on: connection)
    }
    appendDataHeader(end.count, stream)
    connection.pointee.output.append(end)
    useWindows(stream, size)
    noteSent(size - GRPCPrefix.byteCount, on: stream)
    stream.pointee.flags.insert(.ending)
    finish(stream)
    return true
  }

  private func appendDataHeader(_ length: Int, _ stream: HTTP2StreamPointer) {
    let header = connection.pointee.output.reserve(FrameCuts.headSize)
    HTTP2FrameHeader.store(length, HTTP2Kind.data, 0, stream.pointee.id, to: header)
    connection.pointee.output.advance(FrameCuts.headSize)
  }
}
