// Rejects a request before its message is decoded, with the errors of grpc-go.
package enum HTTP2Rejection {
  case none
  /// Not a valid gRPC request; the payload is the HTTP status.
  case http(StaticString)
  case error(StatusError)
}

extension HTTP2Session {
  /// Whether the request can be served. If not, `rejection` returns the error.
  @inline(__always)
  package func isServable(_ stream: HTTP2StreamPointer) -> Bool {
    let wrong: HTTP2StreamFlags = [.headersTooLarge, .messageTooLarge, .bufferLimitExceeded, .badTimeout]
    return stream.pointee.flags.isSuperset(of: [.isPost, .isGRPC]) && stream.pointee.flags.isDisjoint(with: wrong)
  }

  package func rejection(_ stream: HTTP2StreamPointer) -> HTTP2Rejection {
    if isServable(stream) { return .none }
    let flags = stream.pointee.flags
    if flags.contains(.headersTooLarge) { return .http("431") }
    if !flags.contains(.isPost) { return .http("405") }
    if !flags.contains(.isGRPC) { return .http("415") }
    if flags.contains(.badTimeout) { return .error(StatusError(.internal, "malformed grpc-timeout")) }
    if flags.contains(.bufferLimitExceeded) {
      return .error(HTTP2Admission.tooManyUnfinished)
    }
    let limit = state.pointee.pool.pointee.limits.messageBytes
    return .error(
      StatusError(
        .resourceExhausted,
        "grpc: received message larger than max (\(stream.pointee.nextLength) vs. \(limit))"))
  }
}
