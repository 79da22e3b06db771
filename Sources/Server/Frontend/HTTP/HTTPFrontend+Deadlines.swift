// The Grpc-Timeout header on the JSON gateway, and ending a call before its response.
import NeedletailSystem
import NeedletailTransport

extension HTTPFrontend {
  /// When `turn` must be called at the latest.
  var wakeBy_ns: UInt64 { min(queue.lookBy_ns, deadlines.lookBy_ns) }

  /// `timeout` is the header's value.
  mutating func setDeadline(
    _ calls: inout Calls, _ connection: ConnectionPointer, _ exchange: HTTPExchange, timeout: UnsafeRawBufferPointer
  ) {
    guard let timeout_ns = GRPCTimeout.gatewayNanoseconds(timeout) else {
      let text = String(decoding: timeout, as: UTF8.self)
      return exchange.deadline = .malformed(StatusError(.invalidArgument, "invalid grpc-timeout: \(text)"))
    }
    guard timeout_ns > 0 else { return }
    let at_ns = calls.now_ns.addingClamped(timeout_ns)
    let ticket = deadlines.begin(calls.address(of: connection, stream: exchange.number), at_ns: at_ns)
    exchange.deadline = .at(ns: at_ns, ticket: ticket)
  }

  /// Why the call must not begin. Checked once the body has been read, so that the connection can stay open.
  func deadlineFailure(_ exchange: HTTPExchange) -> StatusError? {
    switch exchange.deadline {
    case .malformed(let error): error
    case .at(let at_ns, _): at_ns <= monotonicNanoseconds() ? .deadlineExceeded : nil
    case nil: nil
    }
  }

  mutating func clearDeadline(_ exchange: HTTPExchange) {
    if case .at(_, let ticket) = exchange.deadline.take() { _ = deadlines.end(ticket) }
  }

  @inline(never)
  mutating func expireCalls(_ calls: inout Calls, _ table: inout ConnectionTable) {
    for address in deadlines.takeExpired(now_ns: calls.now_ns) {
      guard let connection = table.find(slot: address.slot, generation: address.generation),
        let exchange = HTTPConnection.of(connection)?.exchange, exchange.number == address.stream
      else { continue }
      cancel(&calls, connection, exchange, .deadlineExceeded)
      table.touch(connection)
    }
  }

  /// Ends a call in any phase. A lock or campaign leaves its queue, but a write that was proposed may still be applied.
  mutating func cancel(
    _ calls: inout Calls, _ connection: ConnectionPointer, _ exchange: HTTPExchange, _ error: StatusError
  ) {
    switch exchange.phase {
    case .streaming: return failStream(&calls, connection, exchange, error)
    case .chunks(let range): return breakOff(&calls, connection, exchange, range, error)
    case .body: break
    case .queued: leaveQueue(connection, exchange)
    case .waiting:
      calls.disk.cancel(connection, id: exchange.number)
      let call = calls.address(of: connection, stream: exchange.number)
      if exchange.rpc.isPatient { calls.server.cancel(call) } else { calls.server.stopReading(for: call) }
    }
    fail(&calls, connection, exchange, error, closing: !exchange.reader.isComplete)
  }
}
