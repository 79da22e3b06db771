// Large ranges over the JSON gateway, in chunks: see `ChunkedRange`. The key-value pairs come first, followed by
// `header`, `more` and `count`. The order of a JSON object's members is not significant.
import NeedletailMVCC
import NeedletailTransport

extension HTTPFrontend {
  mutating func beginRange(
    _ calls: inout Calls, _ connection: ConnectionPointer, _ exchange: HTTPExchange, _ call: Call, _ kind: RangeKind
  ) throws(StatusError) {
    let range = try calls.beginRange(call, kind, .pieces, connection, id: exchange.number)
    exchange.phase = .chunks(range)
    guard !range.isWaiting else { return connection.pointee.beginWait() }
    beginStreaming(connection)
    advance(&calls, connection, exchange, range)
  }

  mutating func resume(_ range: ChunkedRange) {
    range.connection.pointee.endWait()
    beginStreaming(range.connection)
    range.connection.pointee.pauseUntilDrained()
  }

  private func beginStreaming(_ connection: ConnectionPointer) {
    // A pipelined request may have put the connection on hold during a wait, which would block the chunks too.
    connection.pointee.release()
    connection.pointee.beginStreaming()
  }

  mutating func abort(_ calls: inout Calls, _ range: ChunkedRange, _ error: StatusError) {
    guard let exchange = HTTPConnection.of(range.connection)?.exchange else { return }
    breakOff(&calls, range.connection, exchange, range, error)
    if exchange.hasBegun { range.connection.pointee.breakOff() }
  }

  /// Produces more chunks. Called again whenever the output has drained.
  mutating func advance(
    _ calls: inout Calls, _ connection: ConnectionPointer, _ exchange: HTTPExchange, _ range: ChunkedRange
  ) {
    var message = OutBuffer.fallible
    var text = OutBuffer.fallible
    defer {
      message.free()
      text.free()
    }
    do throws(StatusError) {
      let isComplete = try range.produce(&calls) { () throws(StatusError) in
        message.removeAll()
        text.removeAll()
        let isLast = try range.write(into: &message)
        if message.isEmpty, !isLast { return (0, false) }
        do throws(ProtoError) { try append(message.bytes, exchange, isLast: isLast, to: &text) } catch {
          throw StatusError(.internal, "needletail: \(error)")
        }
        guard !message.isRejected, !text.isRejected else { throw StatusError.outOfMemory }
        if !exchange.hasBegun {
          exchange.hasBegun = true
          beginChunks(connection, exchange.responseOptions, fields: HTTPFrontend.gatewayFields)
        }
        appendChunk(connection, exchange.responseOptions, text.bytes)
        return (text.count, isLast)
      }
      if isComplete { endRange(&calls, connection, exchange, range, .ok) }
    } catch {
      breakOff(&calls, connection, exchange, range, error)
    }
  }

  /// The client has half-closed and may be gone. Cancels a queued call, or a range that has produced nothing since the
  /// last check.
  mutating func leave(_ calls: inout Calls, _ connection: ConnectionPointer) {
    guard let exchange = HTTPConnection.of(connection)?.exchange else { return }
    if case .queued = exchange.phase {
      leaveQueue(connection, exchange)
      return fail(&calls, connection, exchange, .cancelled, closing: true)
    }
    guard case .chunks(let range) = exchange.phase, range.hasStalled() else { return }
    breakOff(&calls, connection, exchange, range, .cancelled)
  }

  /// Converts a chunk to JSON. Each is a RangeResponse with only key-value pairs; the last also has the other fields.
  private func append(
    _ message: UnsafeRawBufferPointer, _ exchange: HTTPExchange, isLast: Bool, to text: inout OutBuffer
  ) throws(ProtoError) {
    let shape = exchange.route.response
    // An only chunk may have no pairs, and etcd omits an empty list.
    if isLast, !exchange.hasBegun { return try ProtoToJSON.convert(message, shape, into: &text) }
    guard let pairs = shape.fields.first(where: { $0.isRepeated }) else { return }
    if !exchange.hasBegun { text.append("{\"\(pairs.name)\":[") }
    try ProtoToJSON.appendElements(message, of: pairs, &exchange.isFirstPair, into: &text)
    guard isLast else { return }
    text.append("]")
    try ProtoToJSON.append(message, shape, except: pairs.number, isFirst: false, into: &text)
    text.append("}")
  }

  private mutating func endRange(
    _ calls: inout Calls, _ connection: ConnectionPointer, _ exchange: HTTPExchange, _ range: ChunkedRange,
    _ code: StatusCode
  ) {
    if range.isWaiting { connection.pointee.endWait() } else { connection.pointee.endStreaming() }
    release(connection, exchange)
    if code == .ok { endChunks(connection, exchange.responseOptions) }
    range.finished(&calls, code, responseBytes: range.bytesSent)
  }

  /// Aborts the response. Once the headers are written, the only way to report an error is to close the connection.
  mutating func breakOff(
    _ calls: inout Calls, _ connection: ConnectionPointer, _ exchange: HTTPExchange, _ range: ChunkedRange,
    _ error: StatusError
  ) {
    let hasBegun = exchange.hasBegun
    endRange(&calls, connection, exchange, range, error.code)
    if hasBegun {
      calls.logAbortedResponse(error)
      exchange.responseOptions.socket?.close(connection, .internalError)
      connection.pointee.finish()
    } else {
      respond(connection, exchange.responseOptions, error)
    }
  }
}
