// Serves the HTTP endpoints and the JSON gateway over HTTP/2. Each request gets an inner connection, for which this
// type does what the transport does for a socket.
import NeedletailTransport

struct HTTPTunnels {
  /// By the outer connection's slot, and by stream.
  private var open: [UInt32: [UInt32: HTTPTunnel]] = [:]

  @inline(never)
  mutating func turn(
    _ calls: inout Calls, _ http: inout HTTPFrontend, _ grpc: inout GRPCFrontend, _ table: inout ConnectionTable
  ) {
    for (slot, generation) in grpc.dueForHTTP {
      guard let outer = table.find(slot: slot, generation: generation), !outer.pointee.isFinishing,
        let session = grpc.session(outer)
      else { continue }
      var tunnels = open.removeValue(forKey: slot) ?? [:]
      begin(&tunnels, session, &table)
      for (id, tunnel) in tunnels where !advance(tunnel, session.stream(id), session, &calls, &http, &table) {
        tunnels[id] = nil
      }
      if !tunnels.isEmpty { open[slot] = tunnels }
      session.pump()
      grpc.settle(&calls, session)
      table.touch(outer)
    }
    grpc.dueForHTTP.removeAll()
  }

  /// Drops the tunnels of a closed connection. The table closes their inner connections.
  mutating func closed(_ outer: ConnectionPointer) { if !open.isEmpty { open[outer.pointee.slot] = nil } }

  private func begin(_ tunnels: inout [UInt32: HTTPTunnel], _ session: HTTP2Session, _ table: inout ConnectionTable) {
    for id in session.httpStreams where tunnels[id] == nil {
      guard let stream = session.stream(id), !stream.pointee.flags.contains(.ending) else { continue }
      guard let inner = table.openInner(of: session.connection) else {
        session.reject(stream, status: "503")
        continue
      }
      inner.pointee.keep(.http(nil))
      tunnels[id] = HTTPTunnel(session, stream, inner: inner)
    }
  }

  /// False when the tunnel has ended.
  private func advance(
    _ tunnel: HTTPTunnel, _ stream: HTTP2StreamPointer?, _ session: HTTP2Session, _ calls: inout Calls,
    _ http: inout HTTPFrontend, _ table: inout ConnectionTable
  ) -> Bool {
    let inner = table.find(slot: tunnel.inner.slot, generation: tunnel.inner.generation)
    if let inner, let stream, !inner.pointee.isBroken, !stream.pointee.flags.contains(.ending),
      exchange(tunnel, stream, session, inner, &calls, &http, &table)
    {
      return true
    }
    if let inner { table.end(inner: inner) }
    if let stream, !tunnel.isComplete { session.reset(stream, .internalError) }
    return false
  }

  /// The session drops a body that exceeds the memory budget. Unlike a reset, a 429 tells the client that it may retry.
  private func rejectDroppedBody(_ inner: ConnectionPointer, _ http: inout HTTPFrontend) {
    var options = HTTPConnection.of(inner)?.exchange?.responseOptions ?? HTTPResponseOptions()
    options.keepsAlive = false
    http.respond(inner, options, HTTP2Admission.tooManyUnfinished)
  }

  /// Moves bytes in both directions. False if no more of the response will come.
  private func exchange(
    _ tunnel: HTTPTunnel, _ stream: HTTP2StreamPointer, _ session: HTTP2Session, _ inner: ConnectionPointer,
    _ calls: inout Calls, _ http: inout HTTPFrontend, _ table: inout ConnectionTable
  ) -> Bool {
    let body = session.requestBody(stream)
    if body == nil, !tunnel.hasResponded, inner.pointee.output.isEmpty { rejectDroppedBody(inner, &http) }
    let hasInput = body?.isEmpty != true || stream.pointee.flags.contains(.clientEnded)
    let isFed = table.mayFeed(inner: inner, hasInput: hasInput)
    if inner.pointee.output.isEmpty {
      http.drained(&calls, inner)
      if isFed, tunnel.request.isEmpty, !tunnel.takeBody(session, stream) { return false }
      if !inner.pointee.isFinishing || inner.pointee.isProducing {
        let consumed = http.receive(&calls, inner, tunnel.request.bytes)
        tunnel.request.removeFirst(consumed)
        if consumed > 0 || (inner.pointee.isProducing && !inner.pointee.awaitsChunk) { table.touch(inner) }
      }
    }
    guard !inner.pointee.isBroken else { return false }
    let unsent = inner.pointee.output.count
    tunnel.sendResponse(&inner.pointee.output, session, stream)
    session.pump()
    // Touch the inner connection to get another turn, unless the stream is blocked. A blocked stream gets its next turn
    // when a WINDOW_UPDATE arrives or the socket drains.
    let isBlocked = stream.pointee.heldBytes > 0 && inner.pointee.output.count == unsent
    if unsent > 0, !isBlocked { table.touch(inner) }
    return !tunnel.isComplete && !stream.pointee.flags.contains(.closed) && !inner.pointee.isOver
  }
}
