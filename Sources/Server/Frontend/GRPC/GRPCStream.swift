// The state of a gRPC call that streams or is parked. Only the reactor's thread accesses it.
import NeedletailServices
import NeedletailTransport

/// Owned by its HTTP/2 stream's record.
final class GRPCStream {
  @exclusivity(unchecked) var state: StreamState
  /// The call has ended, and must not be recorded again.
  var isFinished = false
  /// For a health watch: the status last sent.
  var lastSentStatus: ServingStatus?
  /// For a chunked response: the source of the next chunk.
  var chunks: GRPCChunks?

  /// For a parked call: the address to cancel when the stream closes.
  let parked: ReplyAddress?

  var rpc: RPC { state.rpc }

  init(_ rpc: RPC, startedAt_ns: UInt64, responses: ResponseStream?) {
    state = StreamState(rpc, startedAt_ns: startedAt_ns, responses: responses)
    parked = nil
  }

  init(parked reply: ReplyAddress, _ call: Call) {
    state = StreamState(call.rpc, startedAt_ns: call.startedAt_ns, responses: nil)
    parked = reply
  }

  /// The state that the HTTP/2 stream owns, if any.
  @inline(__always)
  static func of(_ stream: HTTP2StreamPointer) -> GRPCStream? {
    stream.pointee.owner.map { Unmanaged<GRPCStream>.fromOpaque($0).takeUnretainedValue() }
  }

  func own(_ stream: HTTP2StreamPointer) {
    stream.pointee.owner = Unmanaged.passRetained(self).toOpaque()
    state.deadline_ns = stream.pointee.deadline_ns
  }

  static func removed(from stream: HTTP2StreamPointer) -> GRPCStream? {
    guard let owner = stream.pointee.owner else { return nil }
    stream.pointee.owner = nil
    return Unmanaged<GRPCStream>.fromOpaque(owner).takeRetainedValue()
  }
}

/// The source of a response's next chunk.
enum GRPCChunks {
  case range(ChunkedRange)
  /// A snapshot: the request in flight, or the one for the next part.
  case snapshot(SnapshotRequest)
}
