// Authentication and authorization of every call on every frontend while authentication is enabled. Writes are
// authorized again at apply time.
import NeedletailBackend
import NeedletailMVCC
import NeedletailMember
import NeedletailServices
import NeedletailTransport

extension Calls {
  /// Authorizes a range request. Call after pinning the snapshot that it reads.
  @inline(never)
  mutating func authorizeRange(
    _ body: UnsafeRawBufferPointer, _ connection: ConnectionPointer, stream: UInt32
  ) throws(StatusError) {
    callers.refresh(server)
    if let pass = try identify(connection, stream: stream), let request = try? RangeRequestView(body),
      pass.mayRead(request)
    {
      return
    }
    // The fast check failed. The full check determines the error.
    _ = try authorize(.range, body, connection, stream: stream)
  }

  /// Authorizes the call and returns its caller, or throws the error for the client. `stream` identifies the call on
  /// its connection.
  @inline(never)
  mutating func authorize(
    _ rpc: RPC, _ body: UnsafeRawBufferPointer, _ connection: ConnectionPointer, stream: UInt32
  ) throws(StatusError) -> Caller? {
    if rpc.access == .nobody { return nil }
    let view = view()
    callers.refresh(server)
    let pass = try identify(connection, stream: stream)
    let standing = pass?.standing
    let leases: LeasedKeys = rpc.isWrite ? .later : .view(server.store, view)
    try RequestAuthorizer(standing, leases, partsMax: server.partsMax).authorize(rpc, body)
    return standing?.caller
  }

  /// As `pass`, and leaves the user in the connection for the log. A proxy's connection has many users, so a call without
  /// valid credentials must not get the previous call's.
  @inline(__always)
  private mutating func identify(_ connection: ConnectionPointer, stream: UInt32) throws(StatusError) -> Pass? {
    do throws(StatusError) {
      let pass = try pass(connection, stream: stream)
      if let pass { pass.note(in: connection) } else { connection.pointee.noteUser(Excerpt(), hash: 0) }
      return pass
    } catch {
      connection.pointee.noteUser(Excerpt(), hash: 0)
      throw error
    }
  }

  /// Nil if the call has no credentials. An invalid token throws, and is never treated as absent.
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
      mayBeCertificate = !stream.pointee.isForwarded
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

  /// False if the token is known to be invalid. Always true unless this is the only member, because it may not
  /// have learned of the token yet.
  mutating func mayBeValid(_ token: [UInt8], _ connection: ConnectionPointer) -> Bool {
    if token.isEmpty || !isOnlyMember { return true }
    _ = view()
    callers.refresh(server)
    return (try? pass(token, connection)) != nil
  }

  /// Whether a stream has to wait for a ReadIndex round before it opens. A starting replica is about to find its leader.
  mutating func streamMustWait(_ connection: ConnectionPointer, stream: UInt32, requiresLeader: Bool) -> Bool {
    (requiresLeader && readsWait && state == .joining && server.isReplica)
      || hasUnknownToken(connection, stream: stream)
  }

  /// Whether the token has to wait for a ReadIndex round: another member may have issued it a moment ago.
  mutating func hasUnknownToken(_ connection: ConnectionPointer, stream: UInt32) -> Bool {
    guard readsWait, isAuthEnabled, state == .voter, !server.isReplica else { return false }
    _ = view()
    callers.refresh(server)
    do { _ = try pass(connection, stream: stream) } catch { return true }
    return false
  }

  // MARK: - Stream messages

  /// An authentication failure is passed to the watch hub, which reports it to the client.
  mutating func watch(
    _ body: UnsafeRawBufferPointer, on responses: ResponseStream, _ connection: ConnectionPointer
  ) throws(StatusError) {
    let revision = view().word(StoreWord.revision)
    var asker = WatchCaller(nil)
    if _slowPath(isAuthEnabled) {
      callers.refresh(server)
      do throws(StatusError) {
        let pass = try identify(connection, stream: responses.address.stream)
        asker = WatchCaller(pass?.standing.caller)
      } catch {
        asker = WatchCaller(nil, failure: error)
      }
    }
    try server.watch(body, on: responses, revision: revision, by: asker)
  }

  mutating func observe(
    _ body: UnsafeRawBufferPointer, on responses: ResponseStream, _ connection: ConnectionPointer
  ) throws(StatusError) {
    let caller = isAuthEnabled ? try authorize(.observe, body, connection, stream: responses.address.stream) : nil
    try server.observe(body, on: responses, by: caller)
  }

  mutating func keepLeaseAlive(
    _ body: UnsafeRawBufferPointer, _ connection: ConnectionPointer, _ reply: ReplyAddress
  ) throws(StatusError) {
    let caller = isAuthEnabled ? try authorize(.leaseKeepAlive, body, connection, stream: reply.stream) : nil
    try server.submitLeaseRequest(.leaseKeepAlive, body, reply: reply, by: caller, wakes: false)
    mustWake = true
  }

  /// Each part of a snapshot is a separate request, and is authorized separately.
  mutating func sealedSnapshot(
    _ request: SnapshotRequest, _ connection: ConnectionPointer, _ reply: ReplyAddress
  ) throws(StatusError) {
    if isAuthEnabled {
      let nothing = UnsafeRawBufferPointer(start: nil, count: 0)
      _ = try authorize(.snapshot, nothing, connection, stream: reply.stream)
    }
    try server.sealedSnapshot(request, reply: reply)
  }
}
