// How a call finds that its pages are not in memory, and joins the reactor's `DiskWaits`.
import NeedletailBackend
import NeedletailMVCC
import NeedletailMember
import NeedletailServices
import NeedletailTransport

extension Calls {
  /// Hundreds of ranges can take longer than a write may, even on a healthy disk.
  var rangePatience_ns: UInt64 { context.rangeTimeouts.wait_ms * 1_000_000 }

  var mayWaitForDisk: Bool { past.diskWaits < DiskLimits.waitsPerRead }

  /// The batch's snapshot, for a read that can wait. It may then throw `notInMemory`.
  @inline(__always)
  mutating func readView() -> SnapshotView {
    let view = view()
    return _slowPath(disk.policy.checksRanges) ? disk.guarded(view) : view
  }

  /// Opening a stream reads the roots of all trees, including those that the range has done without.
  func chunked(_ kind: RangeKind) -> CallOutcome {
    disk.missing != nil && mayWaitForDisk ? .notInMemory : .chunked(kind)
  }

  /// What becomes of a call whose handler has thrown. One whose pages do not stay in memory moves to another thread.
  @inline(never)
  mutating func outcome(
    of error: StatusError, _ rpc: RPC, _ body: UnsafeRawBufferPointer, _ connection: ConnectionPointer,
    _ reply: ReplyAddress
  ) throws(StatusError) -> CallOutcome {
    guard error == .notInMemory else { throw error }
    // A client may read its streams in their order. After a wait, the unread responses of later ones could block this one.
    guard !mayWaitForDisk || rpc == .rangeStream else { return .notInMemory }
    disk.policy.noteMiss()
    guard rpc == .txn || rpc == .leader else { return .chunked(.scan) }
    let caller = isAuthEnabled ? try authorize(rpc, body, connection, stream: reply.stream) : nil
    var reply = reply
    reply.record = deferred.nextNumber
    try server.readFromDisk(rpc, body, reply: reply, by: caller)
    deferResponse(rpc, body, connection, reply)
    // The pages of this read do not stay in memory, so its time on the other thread is mostly the disk's.
    deferred[reply].past.awaited = .disk
    return .deferred
  }

  /// Queues a call after the outcome `notInMemory`. A native call passes its header, and the other frontends keep the
  /// request and the result themselves.
  @inline(never) @discardableResult
  mutating func waitForDisk(_ call: Call, _ connection: ConnectionPointer, id: UInt32, header: FrameHeader? = nil)
    throws(StatusError) -> CallPast
  {
    var request = [UInt8](repeating: 0, count: header == nil ? 0 : FrameHeader.byteCount)
    request.withUnsafeMutableBytes { if let start = $0.baseAddress { header?.store(to: start) } }
    request += call.body
    let isGet = call.rpc == .range && PlainGet(call.body) != nil
    let waiting = WaitingCall(
      connection.name, stream: header == nil ? id : 0, past(awaiting: .disk),
      token: header == nil ? nil : token(of: connection))
    // A get mostly lacks only its leaf or its value, so its first waits need no lookup on a disk thread.
    let read = DiskRead(
      .load(call.rpc, request: request, header: request.count - call.body.count), waiting, id: id,
      pages: isGet && past.diskWaits < 2 ? disk.missing : nil)
    read.expire(at_ns: now_ns + (isGet ? patience_ns : rangePatience_ns), deadline_ns: call.deadline_ns)
    try add(read, connection)
    return waiting.past
  }

  mutating func waitForDisk(_ query: V2Query, _ connection: ConnectionPointer, id: UInt32) throws(StatusError) {
    let read = DiskRead(.loadV2(query), WaitingCall(connection.name, stream: id, past(awaiting: .disk)), id: id)
    read.expire(at_ns: now_ns + patience_ns)
    try add(read, connection)
  }

  private mutating func add(_ read: DiskRead, _ connection: ConnectionPointer) throws(StatusError) {
    try disk.add(read, now_ns: now_ns, isMemoryShort: isMemoryShort)
    connection.pointee.beginWait()
  }
}
