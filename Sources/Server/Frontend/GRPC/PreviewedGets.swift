// Single gets of several gRPC connections, looked up together before any of them is decoded.
//
// What looks like a get may be another request. A result is therefore used only for a decoded get of the same key, which would find
// the same record in the batch's snapshot.
import Glibc
import NeedletailMVCC
import NeedletailTransport

/// Valid until the batch ends. Connections are served in the order of their arrivals.
typealias PreviewedGets = GetCursor<ConnectionPointer>

extension PreviewedGets {
  mutating func find(_ calls: inout Calls, _ arrivals: UnsafeBufferPointer<Arrival>) {
    removeAll()
    for arrival in arrivals {
      guard case .grpc = arrival.connection.pointee.payload, arrival.isReceivedAsIs,
        let message = HTTP2Preview.onlyMessage(in: arrival.chunk)
      else { continue }
      _ = add(arrival.connection, message, calls.readyGets)
    }
    lookUp(&calls)
  }

  /// The result for a range request with this body, if it was looked up.
  mutating func take(_ connection: ConnectionPointer, _ body: UnsafeRawBufferPointer) -> FoundGet? {
    guard let found = skip(to: connection) else { return nil }
    guard let key = PlainGet(body)?.key, key.count == found.key.count, let ours = key.baseAddress,
      let theirs = found.key.baseAddress, memcmp(ours, theirs, key.count) == 0
    else { return nil }
    return found
  }
}
