// The interface between the router and the protocols. A new protocol needs a conforming type, a case of
// `ConnectionPayload`, and first bytes by which `Router` can detect it.
import NeedletailMember
import NeedletailServices
import NeedletailTransport

/// Serves one protocol on one reactor. It parses requests, dispatches them through `calls`, and frames the responses. A
/// frontend holds only its protocol's state, and `calls` holds the shared state. The router calls it by its concrete
/// type. `Handler` documents the methods of the same name.
protocol Frontend {
  mutating func receive(
    _ calls: inout Calls, _ connection: ConnectionPointer, _ bytes: UnsafeRawBufferPointer
  ) -> Int

  /// Arranges to send a large range that has waited for its slot and is now open.
  mutating func resume(_ range: ChunkedRange)

  /// Ends a large range, whether it waits or runs, and frees its buffers.
  mutating func abort(_ calls: inout Calls, _ range: ChunkedRange, _ error: StatusError)

  /// Delivers a deferred response to a connection that still exists.
  mutating func complete(
    _ calls: inout Calls, _ connection: ConnectionPointer, _ reply: UnsafeMutablePointer<Mail>)

  /// Items for one stream of the connection, oldest first.
  mutating func deliver(
    _ calls: inout Calls, _ connection: ConnectionPointer, _ items: ArraySlice<StreamDelivery.Item>,
    of delivery: StreamDelivery)

  mutating func drained(_ calls: inout Calls, _ connection: ConnectionPointer)
  mutating func turn(_ calls: inout Calls, _ table: inout ConnectionTable)
  mutating func stopping(_ calls: inout Calls, _ connection: ConnectionPointer) -> Bool
  mutating func gracePeriodExpired(_ calls: inout Calls, _ connection: ConnectionPointer)
  mutating func abandoned(_ calls: inout Calls, _ connection: ConnectionPointer, _ reason: AbandonReason)

  /// The connection's record is about to be freed. The frontend frees its state for the connection.
  mutating func closed(_ calls: inout Calls, _ connection: ConnectionPointer)

  /// Called after all connections have closed.
  mutating func free()
}

extension Frontend {
  mutating func turn(_ calls: inout Calls, _ table: inout ConnectionTable) {}
  mutating func free() {}
}
