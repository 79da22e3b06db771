// The seam between the router and the protocols: a new protocol is one more type that conforms, one case of
// `ConnectionPayload`, and the first bytes by which `Router` tells it.
import NeedletailMember
import NeedletailServices
import NeedletailTransport

/// Serves the connections of one reactor that speak one protocol. It cuts requests out of bytes, has `calls` answer
/// them, and puts the answers into the protocol's framing. Its state is that of its own protocol; `calls` is what all
/// frontends share. The router calls it by its concrete type. What each method is for, `Handler` says of the one with
/// the same name.
protocol Frontend {
  mutating func receive(
    _ calls: inout Calls, _ connection: ConnectionPointer, _ bytes: UnsafeRawBufferPointer
  ) -> Int

  /// A read that has waited for word from the leader: it is served now, or told why not.
  mutating func resume(
    _ calls: inout Calls, _ connection: ConnectionPointer, _ call: WaitingCall, of batch: WaitingBatch,
    _ failure: StatusError?)

  /// A deferred answer. The connection is still there.
  mutating func complete(
    _ calls: inout Calls, _ connection: ConnectionPointer, _ reply: UnsafeMutablePointer<Mail>)

  /// Items for one stream of the connection, oldest first.
  mutating func deliver(
    _ calls: inout Calls, _ connection: ConnectionPointer, _ items: ArraySlice<StreamDelivery.Item>,
    of delivery: StreamDelivery)

  mutating func drained(_ calls: inout Calls, _ connection: ConnectionPointer)
  mutating func turn(_ calls: inout Calls, _ table: inout ConnectionTable)
  mutating func stopping(_ calls: inout Calls, _ connection: ConnectionPointer) -> Bool
  mutating func timeIsUp(_ calls: inout Calls, _ connection: ConnectionPointer)
  mutating func abandoned(_ calls: inout Calls, _ connection: ConnectionPointer, _ reason: AbandonReason)

  /// The connection's record is about to go: the frontend frees what it kept with it.
  mutating func closed(_ calls: inout Calls, _ connection: ConnectionPointer)

  /// All connections are closed.
  mutating func free()
}

extension Frontend {
  mutating func turn(_ calls: inout Calls, _ table: inout ConnectionTable) {}
  mutating func free() {}
}
