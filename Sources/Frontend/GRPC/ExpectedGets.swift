// Which streams make a group of gets: those that are ready behind each other on a connection, or have waited together for word
// from the leader.
import CNeedletail
import NeedletailMember
import NeedletailTransport

/// Emptied by whoever filled it, before more is received or the snapshot goes.
struct ExpectedGets {
  private var group = GetGroup<HTTP2StreamPointer>()
  /// Whose turn is next.
  private var next = 0

  func free() { group.free() }

  var isEmpty: Bool { next == group.count }

  mutating func removeAll() {
    group.removeAll()
    next = 0
  }

  /// Looks up `first` and the gets that are ready right behind it.
  mutating func find(_ calls: inout Calls, _ session: HTTP2Session, from first: HTTP2StreamPointer) {
    removeAll()
    guard !calls.isMemoryShort, add(session, first, calls.readyGets) else { return }
    var following = session.firstReady
    while let stream = following, add(session, stream, calls.readyGets) { following = session.ready(after: stream) }
    if !group.find(&calls) { removeAll() }
  }

  /// Looks up the gets among calls that have their word.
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
    if !group.find(&calls) { removeAll() }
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
    return group.add(stream, body, ready)
  }

  /// What was found for the stream, if it is the next one.
  @inline(__always)
  mutating func take(_ stream: HTTP2StreamPointer) -> FoundGet? {
    guard !isEmpty, group[next] == stream else { return nil }
    next &+= 1
    return group.found(next &- 1)
  }
}
