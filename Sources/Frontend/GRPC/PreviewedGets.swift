// Single gets of several gRPC connections, looked up together before any of them is decoded.
//
// What looks like a get may be another request. A result is therefore used only for a decoded get of the same key, which would find
// the same record in the batch's snapshot.
import Glibc
import NeedletailMVCC
import NeedletailTransport

/// Valid until the batch ends.
struct PreviewedGets {
  private var group = GetGroup<ConnectionPointer>()
  /// Connections are served in the order of their arrivals.
  private var next = 0

  func free() { group.free() }

  var isEmpty: Bool { next == group.count }

  mutating func removeAll() {
    group.removeAll()
    next = 0
  }

  mutating func find(_ calls: inout Calls, _ arrivals: UnsafeBufferPointer<Arrival>) {
    removeAll()
    for arrival in arrivals {
      guard case .grpc = arrival.connection.pointee.payload, arrival.isReceivedAsIs,
        let message = HTTP2Preview.onlyMessage(in: arrival.chunk)
      else { continue }
      _ = group.add(arrival.connection, message, calls.readyGets)
    }
    if !group.find(&calls) { removeAll() }
  }

  /// The result for a range request with this body, if it was looked up.
  mutating func take(_ connection: ConnectionPointer, _ body: UnsafeRawBufferPointer) -> FoundGet? {
    guard let i = (next..<group.count).first(where: { group[$0] == connection }) else { return nil }
    next = i + 1
    let found = group.found(i)
    guard let key = PlainGet(body)?.key, key.count == found.key.count, let ours = key.baseAddress,
      let theirs = found.key.baseAddress, memcmp(ours, theirs, key.count) == 0
    else { return nil }
    return found
  }
}
