// The loop of a reactor thread: wait, decode a batch, send its responses.
//
// The loop is inlinable so that it is specialized in the handler's module. Calls into the transport are not inlined;
// there are a few per receive and none per request. `@inlinable` crosses a module boundary only on a type that is
// `@usableFromInline`. On a plain package type it is accepted but has no effect, so the types in this directory carry
// both attributes.

import Glibc

@usableFromInline
package enum Reactor {
  /// Runs until the shutdown that a stop message starts is complete.
  @inlinable
  package static func loop<T: Transport, H: Handler>(_ transport: inout T, _ handler: inout H) throws(ReactorError) {
    while try transport.wait() {
      handler.beginBatch()
      takeMail(&transport, &handler)
      handler.turn(&transport.table)
      var seen = 0
      while let arrival = transport.next() {
        if seen == 0 { seen = lookAhead(&transport, &handler, arrival) }
        seen &-= 1
        let connection = arrival.connection
        let bytes = transport.begin(arrival)
        let isOver = connection.pointee.isFinishing && !connection.pointee.isProducing
        let consumed = isOver ? bytes.count : handler.receive(connection, bytes)
        if transport.end(arrival, bytes, consumed) {
          handler.abandoned(connection, .truncated)
          transport.abandon(connection)
        }
      }
      while let (connection, reason) = transport.nextExpired() {
        handler.abandoned(connection, reason)
        if reason == .left { transport.table.touch(connection) } else { transport.abandon(connection) }
      }
      if transport.table.takeGracePeriodExpired() { gracePeriodExpired(&transport, &handler) }
      handler.endBatch()
      transport.table.wakeBy_ns = handler.wakeBy_ns
      transport.flush()
      while let connection = transport.table.takeLeaving() {
        if handler.detach(connection) { transport.depart(connection) } else { transport.table.keep(connection) }
      }
      while let connection = transport.takeDrained() { handler.drained(connection) }
      while let connection = transport.takeDead() {
        handler.closed(connection)
        transport.release(connection)
        // Other requests may have waited for what the connection held.
        transport.table.wakeBy_ns = handler.wakeBy_ns
      }
      if let notice = transport.takeNotice() { handler.notice(notice) }
    }
  }

  /// Passes the upcoming arrivals to the handler's `expect`, starting with `arrival`. Returns how many there are.
  @inlinable @inline(__always)
  static func lookAhead<T: Transport, H: Handler>(_ transport: inout T, _ handler: inout H, _ arrival: Arrival) -> Int {
    var place = transport.place
    guard let second = transport.peek(&place) else { return 1 }
    return withUnsafeTemporaryAllocation(of: Arrival.self, capacity: H.expectedMax) { arrivals in
      arrivals.initializeElement(at: 0, to: arrival)
      arrivals.initializeElement(at: 1, to: second)
      var count = 2
      while count < H.expectedMax, let next = transport.peek(&place) {
        arrivals.initializeElement(at: count, to: next)
        count &+= 1
      }
      handler.expect(UnsafeBufferPointer(rebasing: arrivals[..<count]))
      return count
    }
  }

  @inlinable
  static func takeMail<T: Transport, H: Handler>(_ transport: inout T, _ handler: inout H) {
    var mail = transport.takeMail()
    while let message = mail {
      switch message.pointee.kind {
      case .reply:
        let connection = transport.responded(message)
        handler.complete(connection, message)
      case .delivery:
        if let object = message.object { handler.delivered(object, &transport.table) }
      case .move:
        guard let connection = transport.arrive(message) else { break }
        handler.attach(connection)
        if transport.table.isStopping { transport.table.stop(connection, handlerEnds: handler.stopping(connection)) }
      case .adopt, .handshake:
        transport.control(message)
      case .stop:
        transport.control(message)
        stop(&transport, &handler)
      }
      mail = Mailbox.next(after: message)
    }
  }
}

extension Reactor {
  @inlinable
  static func stop<T: Transport, H: Handler>(_ transport: inout T, _ handler: inout H) {
    var slot = 0
    while let connection = transport.table.occupied(from: &slot) {
      transport.table.stop(connection, handlerEnds: handler.stopping(connection))
    }
  }

  @inlinable
  static func gracePeriodExpired<T: Transport, H: Handler>(_ transport: inout T, _ handler: inout H) {
    var slot = 0
    while let connection = transport.table.occupied(from: &slot) {
      handler.gracePeriodExpired(connection)
      transport.table.stop(connection, handlerEnds: false)
    }
  }
}

extension Reactor {
  /// Runs a reactor on the calling thread until it is stopped. Creates the transport, reports its kind through
  /// `started` ("io_uring", "epoll", or "epoll (REASON)" if `auto` chose it), runs the loop and frees everything. Takes
  /// ownership of `listeners`, even on failure.
  @inlinable
  package static func run<H: Handler>(
    _ kind: ReactorKind, group: ReactorGroup, index: Int, listeners: [Int32], limits: ReactorLimits,
    handler: inout H, started: (String) -> Void
  ) throws(ReactorError) {
    var rejection = ""
    if kind != .epoll {
      switch openRing(kind, group: group, index: index, listeners: listeners, limits: limits) {
      case .success(var ring?):
        started("io_uring")
        return try serve(&ring, &handler)
      case .success(nil):
        rejection = " (io_uring counts idle time as iowait before Linux 6.15)"
      case .failure(let error):
        guard kind == .auto else { throw close(listeners, error) }
        rejection = " (io_uring refused: \(error))"
      }
    }
    var epoll = try openEpoll(group: group, index: index, listeners: listeners, limits: limits)
    started("epoll" + rejection)
    try serve(&epoll, &handler)
  }

  @usableFromInline
  static func openRing(
    _ kind: ReactorKind, group: ReactorGroup, index: Int, listeners: [Int32], limits: ReactorLimits
  ) -> Result<RingTransport?, ReactorError> {
    do throws(ReactorError) {
      return .success(try RingTransport(kind, group: group, index: index, listeners: listeners, limits: limits))
    } catch {
      return .failure(error)
    }
  }

  @usableFromInline
  static func openEpoll(
    group: ReactorGroup, index: Int, listeners: [Int32], limits: ReactorLimits
  ) throws(ReactorError) -> EpollTransport {
    do throws(ReactorError) {
      return try EpollTransport(group: group, index: index, listeners: listeners, limits: limits)
    } catch {
      throw close(listeners, error)
    }
  }

  @usableFromInline
  static func close(_ listeners: [Int32], _ error: ReactorError) -> ReactorError {
    for listener in listeners { Glibc.close(listener) }
    return error
  }

  @inlinable
  static func serve<T: Transport, H: Handler>(_ transport: inout T, _ handler: inout H) throws(ReactorError) {
    defer {
      // The handler gets `closed` for forcibly closed connections too.
      let cutOff = transport.endAll { handler.closed($0) }
      if cutOff > 0 { handler.notice(.cutOff(cutOff)) }
    }
    try loop(&transport, &handler)
  }
}
