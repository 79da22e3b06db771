// The reactor's interface to the kernel. epoll and io_uring implement it, and one loop runs on either.

/// Bytes received on a connection. An empty chunk signals an event without data: the connection resumed or reached EOF.
@usableFromInline
package struct Arrival {
  @usableFromInline
  package let connection: ConnectionPointer
  @usableFromInline
  package let chunk: UnsafeRawBufferPointer
  /// io_uring: the provided buffer to return; -1 for none.
  let buffer: Int32
  /// The next arrival may overwrite the chunk.
  var isTransient = false

  /// Whether the handler will receive `chunk` in place. If true, no other arrival of the batch has the same address.
  package var isReceivedAsIs: Bool { connection.pointee.input.isEmpty && !isTransient }
}

@usableFromInline
package protocol Transport {
  var table: ConnectionTable { get set }
  var mailbox: Mailbox { get }

  /// Blocks until there is an event, and collects the available input. Returns false to exit the loop.
  mutating func wait() throws(ReactorError) -> Bool
  /// The next input that `wait` collected.
  mutating func next() -> Arrival?
  /// The position at which `next` continues.
  var place: UInt32 { get }
  /// Previews the input that `next` will return at `place`, and advances `place` past it. Nil ends the lookahead.
  mutating func peek(_ place: inout UInt32) -> Arrival?
  /// Releases the arrival's memory. Its bytes must have been consumed or copied.
  mutating func finished(_ arrival: Arrival)
  /// Serves a socket accepted by another reactor.
  mutating func adopt(_ accepted: AcceptedSocket)
  /// Moves a connection that `takeLeaving` returned to the other reactor.
  mutating func depart(_ connection: ConnectionPointer)
  /// Serves a connection that has departed from another reactor; nil if it is closed instead.
  mutating func arrive(_ mail: UnsafeMutablePointer<Mail>) -> ConnectionPointer?
  /// Stops accepting.
  mutating func closeListeners()
  /// Sends as much of the batch's output as the kernel accepts, and queues dead connections for release.
  mutating func flush()
  /// Frees everything, and calls `closed` for each remaining connection. Returns how many of them had unsent output or
  /// pending responses.
  mutating func endAll(_ closed: (ConnectionPointer) -> Void) -> Int
}

extension Transport {
  @inlinable @inline(__always)
  package mutating func begin(_ arrival: Arrival) -> UnsafeRawBufferPointer {
    table.begin(arrival.connection, arrival.chunk)
  }

  /// Buffers the unconsumed bytes. Returns true if the peer's stream ended within a request.
  @inlinable @inline(__always)
  package mutating func end(_ arrival: Arrival, _ bytes: UnsafeRawBufferPointer, _ consumed: Int) -> Bool {
    let truncated = table.end(arrival.connection, bytes, consumed: consumed)
    finished(arrival)
    return truncated
  }

  @inlinable package mutating func abandon(_ connection: ConnectionPointer) { table.abandon(connection) }
  @inlinable package mutating func nextExpired() -> (ConnectionPointer, AbandonReason)? { table.nextExpired() }
  @inlinable package mutating func takeDead() -> ConnectionPointer? { table.takeDead() }
  @inlinable package mutating func takeDrained() -> ConnectionPointer? { table.takeDrained() }
  @inlinable package mutating func release(_ connection: ConnectionPointer) { table.release(connection) }
  @inlinable package mutating func takeNotice() -> ReactorNotice? { table.takeNotice() }
  @inlinable package func takeMail() -> UnsafeMutablePointer<Mail>? { mailbox.takeAll() }

  /// The connection of a deferred response, if it still exists.
  @inlinable package mutating func responded(_ reply: UnsafeMutablePointer<Mail>) -> ConnectionPointer? {
    table.responded(reply)
  }

  /// Handles an `adopt`, `handshake` or `stop` message.
  @usableFromInline
  package mutating func control(_ mail: UnsafeMutablePointer<Mail>) {
    switch mail.pointee.kind {
    case .adopt:
      adopt(AcceptedSocket(descriptor: mail.pointee.number, security: mail.pointee.status))
    case .handshake:
      table.handshakeStepCompleted(mail)
    case .stop:
      closeListeners()
      table.beginStop(within_ms: mail.pointee.number)
    case .reply, .delivery, .move:
      break
    }
  }
}
