// Groups gRPC gets for lookup: consecutive ready streams of a connection, or calls that waited for ReadIndex together.
import CNeedletail
import NeedletailMember
import NeedletailTransport

/// The code that fills it must empty it before more input is received or the snapshot is unpinned.
typealias ExpectedGets = GetCursor<HTTP2StreamPointer>

extension ExpectedGets {
  /// Looks up `first` and the ready gets that directly follow it.
  mutating func find(_ calls: inout Calls, _ session: HTTP2Session, from first: HTTP2StreamPointer) {
    removeAll()
    guard !calls.isMemoryShort, add(session, first, calls.readyGets) else { return }
    var following = session.firstReady
    while let stream = following, add(session, stream, calls.readyGets) { following = session.ready(after: stream) }
    lookUp(&calls)
  }

  /// Looks up the gets among calls whose wait has ended.
  mutating func find(_ calls: inout Calls, _ batch: WaitingBatch, from first: Int, _ table: inout ConnectionTable) {
    removeAll()
    for i in first..<min(first + getGroupLimit, batch.calls.count) where batch.calls[i].stream != 0 {
      let call = batch.calls[i]
      if i + getGroupLimit < batch.calls.count { prefetch(batch.calls[i + getGroupLimit].memory) }
      guard let connection = table.find(slot: call.slot, generation: call.generation),
        case .grpc(let session) = connection.pointee.payload, let stream = session.stream(call.stream)
      else { continue }
      _ = add(session, stream, .all)
    }
    lookUp(&calls)
  }

  private func prefetch(_ memory: CallMemory) {
    guard let state = memory.state, let request = memory.request else { return }
    for line in stride(from: 0, to: MemoryLayout<HTTP2StreamPointer.Pointee>.size, by: 64) { nt_prefetch(state + line) }
    nt_prefetch(request)
  }

  @inline(__always)
  private mutating func add(_ session: HTTP2Session, _ stream: HTTP2StreamPointer, _ ready: ReadyGets) -> Bool {
    guard GRPCRoutes.rpc(stream.pointee.route) == .range,
      case .message(let body, isCompressed: false) = session.message(stream)
    else { return false }
    return add(stream, body, ready)
  }
}
