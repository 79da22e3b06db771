// Whether whoever calls may do so: asked of every call while users are asked for, whichever frontend it came by. What changes
// something is judged once more when the log has it.
import NeedletailBackend
import NeedletailMVCC
import NeedletailMember
import NeedletailServices
import NeedletailTransport

extension Calls {
  /// A range, behind the pin of the view that it reads.
  @inline(never)
  mutating func judgeRange(
    _ body: UnsafeRawBufferPointer, _ connection: ConnectionPointer, stream: UInt32
  ) throws(StatusError) {
    callers.refresh(server)
    if let pass = try pass(connection, stream: stream), let request = try? RangeRequestView(body),
      pass.mayRead(request)
    {
      return
    }
    // Why not.
    _ = try judge(.range, body, connection, stream: stream)
  }

  /// Gives the user who makes the call, or throws what he is told. `stream`: the call's on its connection.
  @inline(never)
  mutating func judge(
    _ rpc: RPC, _ body: UnsafeRawBufferPointer, _ connection: ConnectionPointer, stream: UInt32
  ) throws(StatusError) -> Caller? {
    if rpc.access == .nobody { return nil }
    let view = view()
    callers.refresh(server)
    let standing = try pass(connection, stream: stream)?.standing
    let leases: LeasedKeys = rpc.isWrite ? .later : .view(server.store, view)
    try RequestJudge(standing, leases, partsMax: server.partsMax).judge(rpc, body)
    return standing?.caller
  }

  /// Nil: nobody. A token that is none is never taken for that.
  private mutating func pass(_ connection: ConnectionPointer, stream: UInt32) throws(StatusError) -> Pass? {
    var mayBeCertificate = true
    switch connection.pointee.payload {
    case .native:
      if let token = NativeStreams.of(connection)?.token, !token.isEmpty { return try pass(token, connection) }
    case .grpc(let session):
      guard let stream = session.stream(stream) else { return nil }
      if !stream.pointee.token.isEmpty {
        return try callers.pass(stream.pointee.token.bytes, from: connection.pointee.source, server, now_ns: now_ns)
      }
      mayBeCertificate = !stream.pointee.isPassedOn
    case .http:
      if let token = HTTPConnection.of(connection)?.exchange?.token, !token.isEmpty {
        return try pass(token, connection)
      }
      mayBeCertificate = false
    case .undecided: return nil
    }
    guard mayBeCertificate, context.usesCertificates, let name = connection.pointee.certificateName else { return nil }
    return try callers.pass(certificate: name)
  }

  @inline(__always)
  private mutating func pass(_ token: [UInt8], _ connection: ConnectionPointer) throws(StatusError) -> Pass {
    var failure = StatusError.invalidAuthToken
    let found: Pass? = token.withUnsafeBytes { token in
      do throws(StatusError) {
        return try callers.pass(token, from: connection.pointee.source, server, now_ns: now_ns)
      } catch {
        failure = error
        return nil
      }
    }
    guard let found else { throw failure }
    return found
  }

  /// Whether the token may be good: where others decide, too, this member may not have heard of it yet.
  mutating func mayKnow(_ token: [UInt8], _ connection: ConnectionPointer) -> Bool {
    if token.isEmpty || asksFirst { return true }
    _ = view()
    callers.refresh(server)
    return (try? pass(token, connection)) != nil
  }

  /// Whether a stream has to wait for a ReadIndex round before it opens: another member may have issued its token a moment ago.
  mutating func hasUnknownToken(_ connection: ConnectionPointer, stream: UInt32) -> Bool {
    guard readsWait, asksForUsers, state == .voter else { return false }
    _ = view()
    callers.refresh(server)
    do { _ = try pass(connection, stream: stream) } catch { return true }
    return false
  }

  // MARK: - Messages of streams

  /// The hub tells who may not watch.
  mutating func watch(
    _ body: UnsafeRawBufferPointer, on answers: ResponseStream, _ connection: ConnectionPointer
  ) throws(StatusError) {
    let revision = view().word(StoreWord.revision)
    var asker = WatchAsker(nil)
    if _slowPath(asksForUsers) {
      callers.refresh(server)
      do throws(StatusError) {
        asker = WatchAsker(try pass(connection, stream: answers.address.stream)?.standing.caller)
      } catch {
        asker = WatchAsker(nil, failure: error)
      }
    }
    try server.watch(body, on: answers, revision: revision, by: asker)
  }

  mutating func observe(
    _ body: UnsafeRawBufferPointer, on answers: ResponseStream, _ connection: ConnectionPointer
  ) throws(StatusError) {
    let caller = asksForUsers ? try judge(.observe, body, connection, stream: answers.address.stream) : nil
    try server.observe(body, on: answers, by: caller)
  }

  mutating func keepLeaseAlive(
    _ body: UnsafeRawBufferPointer, _ connection: ConnectionPointer, _ reply: ReplyAddress
  ) throws(StatusError) {
    let caller = asksForUsers ? try judge(.leaseKeepAlive, body, connection, stream: reply.stream) : nil
    try server.askAboutLeases(.leaseKeepAlive, body, reply: reply, by: caller, wakes: false)
    mustWake = true
  }

  /// Each part of a snapshot is asked for, and is judged.
  mutating func sealedSnapshot(
    _ request: SnapshotRequest, _ connection: ConnectionPointer, _ reply: ReplyAddress
  ) throws(StatusError) {
    if asksForUsers {
      let nothing = UnsafeRawBufferPointer(start: nil, count: 0)
      _ = try judge(.snapshot, nothing, connection, stream: reply.stream)
    }
    try server.sealedSnapshot(request, reply: reply)
  }
}
