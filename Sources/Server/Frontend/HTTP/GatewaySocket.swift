// A connection that was upgraded to WebSocket. It carries one gateway call and ends with it.
import NeedletailTransport

final class GatewaySocket {
  var reader: WebSocketReader
  /// The incomplete message.
  var message = OutBuffer.fallible
  /// The method takes one request, and it has arrived.
  var isRequestComplete = false
  /// No frame may follow a Close frame.
  private var isClosed = false

  init(messageBytesMax: Int) { reader = WebSocketReader(messageBytesMax: messageBytesMax) }

  deinit { message.free() }

  func send(
    _ opcode: WebSocketFrame.Opcode, _ payload: UnsafeRawBufferPointer = UnsafeRawBufferPointer(start: nil, count: 0),
    isFinal: Bool = true, on connection: ConnectionPointer
  ) {
    if !isClosed { WebSocketFrame.append(opcode, payload, isFinal: isFinal, to: &connection.pointee.output) }
  }

  /// The transport waits for the client to close, and discards its Close frame.
  func close(_ connection: ConnectionPointer, _ code: WebSocketCloseCode) {
    if !isClosed { WebSocketFrame.appendClose(code, to: &connection.pointee.output) }
    isClosed = true
    connection.pointee.finish()
  }

  /// Closes after the call's last message. That message has already reported `error`, so the close code is normal for
  /// most errors.
  func close(_ connection: ConnectionPointer, after error: StatusError?) {
    close(connection, error == .stopped ? .goingAway : error == .requestTooLarge ? .messageTooBig : .normal)
  }
}
