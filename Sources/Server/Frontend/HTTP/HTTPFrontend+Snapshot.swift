// Snapshot downloads over the JSON gateway: one line for each of etcd's messages, with the bytes in base64. The next
// part is requested when the output has drained, so only one part is buffered at a time.
import NeedletailTransport

extension HTTPFrontend {
  mutating func requestSnapshotPart(
    _ calls: inout Calls, _ connection: ConnectionPointer, _ exchange: HTTPExchange, _ request: SnapshotRequest
  ) throws(StatusError) {
    let reply = address(&calls, connection, exchange)
    try exchange.stream.requestSnapshotPart(&calls, request, connection, reply)
    exchange.snapshot = request
  }

  mutating func completeSnapshot(
    _ calls: inout Calls, _ connection: ConnectionPointer, _ exchange: HTTPExchange, _ body: UnsafeRawBufferPointer
  ) {
    guard let response = try? SnapshotResponseView(body) else {
      return failStream(&calls, connection, exchange, StatusError(.internal, "needletail: malformed SnapshotResponse"))
    }
    var message = OutBuffer()
    defer { message.free() }
    response.forEachPart { part in
      message.removeAll()
      part.encode(to: &message)
      appendResult(connection, exchange, message.bytes)
    }
    exchange.snapshot = response.following
    if exchange.snapshot != nil {
      // Pipelined requests may have put the connection on hold. Release it; they are parsed and held again later.
      connection.pointee.release()
      return connection.pointee.pauseUntilDrained()
    }
    endStream(connection, exchange)
    exchange.stream.finished(&calls, .ok, connection)
  }

  /// Requests the next part after the previous one has drained.
  mutating func continueSnapshot(
    _ calls: inout Calls, _ connection: ConnectionPointer, _ exchange: HTTPExchange, _ next: SnapshotRequest
  ) {
    do throws(StatusError) { try requestSnapshotPart(&calls, connection, exchange, next) } catch {
      failStream(&calls, connection, exchange, error)
    }
  }
}
