// The interface between the reactor and the protocols. The reactor is generic over it and is specialized in the
// handler's module, so the loop makes no dynamic call. A handler is a struct whose hot fields are pointers and
// integers.

/// A reactor calls `beginBatch`, passes the batch's mail and input, calls `endBatch`, and then sends the remaining
/// output. `detach`, `drained`, `closed` and `notice` follow the send. All input of a batch is received before
/// `beginBatch`. A snapshot pinned after that therefore includes every write that was acknowledged before any of the
/// batch's requests was sent.
@usableFromInline
package protocol Handler {
  mutating func beginBatch()
  mutating func endBatch()

  /// Decodes complete requests from the start of `bytes` and appends their responses to `connection.pointee.output`.
  /// Returns the number of bytes consumed; the rest is passed again with later input. Stops early if `mayRespond` is
  /// false or `isFinishing` is true. If the connection `isProducing`, it first appends the next chunks of the streamed
  /// response, and consumes nothing until the last one is appended.
  mutating func receive(_ connection: ConnectionPointer, _ bytes: UnsafeRawBufferPointer) -> Int

  /// A hint of the input that `receive` will get next, so that the handler can prefetch for several requests at once.
  mutating func expect(_ arrivals: UnsafeBufferPointer<Arrival>)

  /// The most arrivals to pass to `expect` at a time; at least two.
  static var expectedMax: Int { get }

  /// Delivers a deferred response. `connection` is nil if it has closed in the meantime.
  mutating func complete(_ connection: ConnectionPointer?, _ reply: UnsafeMutablePointer<Mail>)

  /// Delivers messages for streams. The handler looks up their connections in the table and touches those it writes to.
  mutating func delivered(_ delivery: AnyObject, _ table: inout ConnectionTable)

  /// The connection's output has almost drained. Called only after `notifyWhenDrained`.
  mutating func drained(_ connection: ConnectionPointer)

  /// Does time-based work, once in each turn of the loop and thus at least twice a second. The handler touches the
  /// connections that it writes to.
  mutating func turn(_ table: inout ConnectionTable)

  /// The server is shutting down. Returns true if the handler will soon close the connection itself. Otherwise the
  /// reactor stops reading from it.
  mutating func stopping(_ connection: ConnectionPointer) -> Bool

  /// The shutdown's grace period has expired. This is the last chance to append an error for pending requests.
  mutating func gracePeriodExpired(_ connection: ConnectionPointer)

  /// The latest time at which the next turn must start, in monotonic nanoseconds. The getter is mutating so that the
  /// compiler does not copy the handler.
  var wakeBy_ns: UInt64 { mutating get }

  /// The input ended within a request, or a deadline expired. This is the last chance to append an error.
  mutating func abandoned(_ connection: ConnectionPointer, _ reason: AbandonReason)

  /// Releases a connection that is to move to another reactor. The connection has no pending response. Returns false if
  /// the handler has state that cannot move, such as an open stream. After returning true, the handler must not refer
  /// to the connection again.
  mutating func detach(_ connection: ConnectionPointer) -> Bool

  /// The connection has moved here, after another reactor's handler detached it.
  mutating func attach(_ connection: ConnectionPointer)

  /// The connection's record is about to be freed.
  mutating func closed(_ connection: ConnectionPointer)

  /// An event that an operator should see. A reactor reports at most about one per second.
  mutating func notice(_ notice: ReactorNotice)
}

extension Handler {
  @inlinable package mutating func expect(_ arrivals: UnsafeBufferPointer<Arrival>) {}
  @inlinable package static var expectedMax: Int { 2 }
  // Most handlers have no streams.
  @inlinable package mutating func delivered(_ delivery: AnyObject, _ table: inout ConnectionTable) {}
  @inlinable package mutating func drained(_ connection: ConnectionPointer) {}
  @inlinable package mutating func turn(_ table: inout ConnectionTable) {}
  @inlinable package mutating func stopping(_ connection: ConnectionPointer) -> Bool { false }
  @inlinable package mutating func detach(_ connection: ConnectionPointer) -> Bool { false }
  @inlinable package mutating func attach(_ connection: ConnectionPointer) {}
  @inlinable package mutating func gracePeriodExpired(_ connection: ConnectionPointer) {}
  @inlinable package var wakeBy_ns: UInt64 { .max }
}

@usableFromInline
package enum AbandonReason: Sendable {
  /// No known protocol was detected within `greeting_ms`.
  case greetingTimeout
  /// An incomplete request or unread responses made no progress for too long.
  case stalled
  /// The peer closed its side within a request.
  case truncated
  /// The peer has closed its side and is presumed gone, so its long-running calls can be cancelled. The connection
  /// stays open.
  case left
}

@usableFromInline
package enum ReactorNotice: Sendable, Equatable {
  /// accept failed with this errno; connections are being shed.
  case acceptFailed(Int32)
  /// The connection limit is reached.
  case connectionLimit(Int)
  /// The number of unfinished connections that were closed forcibly at the shutdown deadline.
  case cutOff(Int)
}
