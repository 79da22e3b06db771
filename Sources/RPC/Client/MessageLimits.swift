// The limits that a client puts on the size of its own messages. The errors have grpc-go's code and texts.

import NeedletailMessages

package struct MessageLimits: Sendable, Equatable {
  /// Nil leaves the limit to the server.
  package var requestBytesMax: Int?
  /// Applies to each message of a stream. Nil accepts any size that the protocol allows.
  package var responseBytesMax: Int?

  package init() {}

  /// Nil if a request of this size may be sent.
  package func error(sending size: Int) -> StatusError? {
    guard let limit = requestBytesMax, size > limit else { return nil }
    return StatusError(.resourceExhausted, "trying to send message larger than max (\(size) vs. \(limit))")
  }

  /// The server's error, or the error for a response that is too large. A write with such a response was executed.
  func error(in response: ResponseFrame) -> StatusError? {
    guard let limit = responseBytesMax, response.code == .ok, response.body.count > limit else { return response.error }
    return StatusError(
      .resourceExhausted, "grpc: received message larger than max (\(response.body.count) vs. \(limit))")
  }
}

extension Endpoint {
  package func limited(to limits: MessageLimits) -> Endpoint {
    var endpoint = self
    endpoint.limits = limits
    return endpoint
  }
}

extension Dispatcher {
  /// A client gives all its endpoints the same limits.
  var limits: MessageLimits { slots[0].endpoint.limits }
}
