// A stream that outlives its connection. When the connection is lost, the dispatcher reopens the stream on any
// available server, and the owner supplies the initial messages.

import NeedletailMessages

/// The dispatcher owns the call until it is closed or `ended` returns false. The callbacks run on the thread that
/// drives the dispatcher.
package final class StreamCall {
  package let method: Method
  /// Index of the only endpoint that may serve it, or nil for any.
  package let endpoint: Int?
  /// Called each time the stream opens. Returns the initial messages. If there are none, the stream keeps waiting.
  let opened: () -> [[UInt8]]
  let received: (UnsafeRawBufferPointer) -> Void
  /// Called when the stream ends or cannot be opened. Returns true to reopen it.
  let ended: (ClientError) -> Bool

  /// While the stream is open: its slot in the dispatcher, and its number on that connection.
  var place: (slot: Int, stream: UInt32)?
  var isClosed = false
  /// The server has ended the stream without an error.
  var isComplete = false
  var waitingSince = Instant.now
  var notBefore = Instant(nanoseconds: 0)
  /// The connection's `submittedBytes` at the end of its last message.
  var frameEnd: UInt64 = 0
  /// The stream's token was rejected, and no response has arrived since.
  var hasRenewedLogin = false
  /// The number of times that the stream has ended since its last response.
  var consecutiveFailures = 0

  package init(
    _ method: Method, endpoint: Int? = nil, opened: @escaping () -> [[UInt8]],
    received: @escaping (UnsafeRawBufferPointer) -> Void, ended: @escaping (ClientError) -> Bool
  ) {
    self.method = method
    self.endpoint = endpoint
    self.opened = opened
    self.received = received
    self.ended = ended
  }

  package var isOpen: Bool { place != nil }
}
